//! Searches each deliberate bug with the seeds from 0 on, and writes down how many it took.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};

use sim::shrink::Replay;
use state::mutants::{Mutant, switch_to};

use crate::attempt::attempt;

/// Each must be found with so many seeds.
pub(crate) const SEEDS_MAX: u64 = 10_000;
/// Around the table in the page.
const TABLE_BEGIN: &str = "<!-- written by `cargo xtask mutants` -->\n";
const TABLE_END: &str = "<!-- end -->";
/// Letters of a violation in the table.
const LETTERS_MAX: usize = 90;

struct Found {
    mutant: Mutant,
    /// The number of seeds, and what went wrong with the last one; `None` if nothing did.
    by: Option<Finding>,
}

struct Finding {
    seeds: u64,
    what: String,
}

/// Searches those with the given names, or all, and returns whether each was found.
pub(crate) fn run(jobs: usize, seeds: u64, page: Option<&str>, names: &[String]) -> bool {
    let is_asked = |mutant: &Mutant| names.is_empty() || names.contains(&format!("{mutant:?}"));
    let mutants: Vec<Mutant> = Mutant::ALL.iter().copied().filter(is_asked).collect();
    let next = AtomicUsize::new(0);
    let found = Mutex::new(Vec::new());
    let search = || {
        while let Some(mutant) = mutants.get(next.fetch_add(1, Ordering::Relaxed)) {
            let by = search(*mutant, seeds);
            match &by {
                Some(Finding { seeds, what }) => println!("{mutant:?}: {seeds} seeds: {what}"),
                None => println!("{mutant:?}: NOT FOUND with {seeds} seeds"),
            }
            let mut found = found.lock().unwrap_or_else(PoisonError::into_inner);
            found.push(Found { mutant: *mutant, by });
        }
    };
    std::thread::scope(|scope| (0..jobs).for_each(|_| drop(scope.spawn(search))));
    let found = found.into_inner().unwrap_or_else(PoisonError::into_inner);
    let survivors = found.iter().filter(|found| found.by.is_none()).count();
    println!("{} of {} found", found.len() - survivors, found.len());
    let is_written = page.is_none_or(|page| write_table(page, &found, seeds));
    is_written && survivors == 0
}

fn search(mutant: Mutant, seeds: u64) -> Option<Finding> {
    let run = |seed, mutant| {
        switch_to(mutant);
        attempt(&Replay::of_seed(seed)).err()
    };
    // A seed that fails anyway says nothing about the mutant.
    let fails = |seed| run(seed, Some(mutant)).filter(|_| run(seed, None).is_none());
    let finding = (0..seeds)
        .find_map(|seed| fails(seed).map(|what| Finding { seeds: seed + 1, what: shorten(&what) }));
    switch_to(None);
    finding
}

/// One line without numbers, which differ from version to version, and without the folder of a crate from outside.
fn shorten(what: &str) -> String {
    let file = what.split_once("/registry/src/").and_then(|(_, path)| path.split_once('/'));
    let what = file.map_or_else(|| what.to_owned(), |(_, file)| format!("panicked at {file}"));
    let mut short = String::new();
    for letter in what.chars().take(LETTERS_MAX) {
        match letter {
            '0'..='9' if short.ends_with('N') => {}
            '0'..='9' => short.push('N'),
            '\n' | '|' => short.push(' '),
            letter => short.push(letter),
        }
    }
    if what.chars().count() > LETTERS_MAX { short + "…" } else { short }
}

/// Writes the new rows into the table, and keeps the others.
fn write_table(page: &str, found: &[Found], seeds_max: u64) -> bool {
    let text = std::fs::read_to_string(page).unwrap_or_default();
    let parts = text.split_once(TABLE_BEGIN).and_then(|(before, rest)| {
        let (old, after) = rest.split_once(TABLE_END)?;
        let table = table(old, found, seeds_max);
        Some(format!("{before}{TABLE_BEGIN}{table}\n{TABLE_END}{after}"))
    });
    let is_written = parts.is_some_and(|text| std::fs::write(page, text).is_ok());
    println!("{} {page}", if is_written { "updated" } else { "could not update the table in" });
    is_written
}

fn table(old: &str, found: &[Found], seeds_max: u64) -> String {
    let mut table =
        "\n| mutant | the bug | seeds | what the simulator says |\n|---|---|---|---|\n".to_owned();
    for mutant in Mutant::ALL {
        let name = format!("| `{mutant:?}` | ");
        let row = match found.iter().find(|found| found.mutant == *mutant) {
            Some(Found { by: Some(Finding { seeds, what }), .. }) => {
                format!("{name}{} | {seeds} | {what} |", mutant.what())
            }
            Some(Found { by: None, .. }) => {
                format!("{name}{} | not found with {seeds_max} | |", mutant.what())
            }
            None => match old.lines().find(|row| row.starts_with(&name)) {
                Some(row) => row.to_owned(),
                None => continue,
            },
        };
        table += &row;
        table.push('\n');
    }
    table
}
