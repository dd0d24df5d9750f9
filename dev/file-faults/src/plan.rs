//! Prepares the fixtures, and distributes the faults among them.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};

use crate::fault::{self, Fault};
use crate::fixture::Fixture;
use crate::io_errors::{self, Failure};
use crate::paths::is_segment;
use crate::report::say;
use crate::selection::Selection;
use crate::settings::{ENGINES, LAYOUTS, Past, Scenario, Settings};

pub(crate) struct Queue {
    pub(crate) fixture: Fixture,
    pub(crate) cases: Vec<Case>,
}

pub(crate) enum Case {
    File(Fault),
    Operation(Failure),
}

const GROUPS: [(Scenario, Past); 6] = [
    (Scenario::Single, Past::Stopped),
    (Scenario::Single, Past::Killed),
    (Scenario::Three, Past::Stopped),
    (Scenario::Three, Past::Killed),
    (Scenario::Eio, Past::New),
    (Scenario::Eio, Past::Killed),
];

/// Their runs concern only the log. For the other files, a rest changes nothing.
const RESTED_GROUPS: [(Scenario, Past); 2] =
    [(Scenario::Single, Past::Rested), (Scenario::Three, Past::Rested)];

pub(crate) fn prepare(selection: &Selection) -> Result<Vec<Queue>> {
    std::thread::scope(|scope| {
        let spawn = |group: Vec<Settings>| scope.spawn(move || prepare_group(selection, &group));
        let threads: Vec<_> = groups(selection).into_iter().map(spawn).collect();

        let mut queues = Vec::new();
        for thread in threads {
            queues.extend(thread.join().expect("a preparation does not panic")?);
        }
        Ok(queues)
    })
}

/// The settings of a group differ only in their layout. Each fault is tried once in each group.
fn groups(selection: &Selection) -> Vec<Vec<Settings>> {
    let mut groups = Vec::new();

    let of_engines = |part| ENGINES.iter().map(move |engine| (engine, part));
    for (engine, part) in [&GROUPS[..], &RESTED_GROUPS].into_iter().flat_map(of_engines) {
        for &(scenario, past) in part {
            let mut group =
                LAYOUTS.map(|layout| Settings { engine, scenario, past, layout }).to_vec();
            group.rotate_left(groups.len() % LAYOUTS.len());
            group.retain(|settings| selection.includes(&settings.to_string()));

            // The numbers of the operations depend on the layout, so a mix would miss some. Equal
            // fixtures share the many runs instead.
            if selection.is_sample() {
                group.truncate(1);
            } else if scenario == Scenario::Eio {
                group.truncate(1);
                group = group.repeat(LAYOUTS.len());
            }
            groups.push(group);
        }
    }

    groups
}

fn prepare_group(selection: &Selection, group: &[Settings]) -> Result<Vec<Queue>> {
    let Some(first) = group.first() else { return Ok(Vec::new()) };
    let mut queues = Vec::new();
    let mut candidates = BTreeMap::<String, Vec<(usize, Case)>>::new();

    for (index, &settings) in group.iter().enumerate() {
        let context = || format!("prepare {settings}");
        let fixture = Fixture::prepare(&selection.server, settings).with_context(context)?;

        for case in cases(&fixture).with_context(context)? {
            let name = match &case {
                Case::File(fault) => fault.to_string(),
                Case::Operation(failure) => failure.to_string(),
            };
            if selection.includes(&format!("{settings}:{name}")) {
                candidates.entry(name).or_default().push((index, case));
            }
        }
        queues.push(Queue { fixture, cases: Vec::new() });
    }
    let Settings { engine, scenario, past, .. } = first;
    let group_name = format!("{engine}:{scenario:?}:{past:?}").to_lowercase();
    say(&format!("{group_name} has {} faults", candidates.len()));

    // The draw depends only on the name, so one more file changes no other run.
    for (name, mut choices) in candidates {
        let draw = crc32c::crc32c(format!("{group_name}:{name}").as_bytes()) as usize;

        if draw.is_multiple_of(selection.stride(*scenario)) || selection.always_tries(first, &name)
        {
            let (index, case) = choices.swap_remove((draw >> 16) % choices.len());
            queues[index].cases.push(case);
        }
    }

    Ok(queues)
}

fn cases(fixture: &Fixture) -> Result<Vec<Case>> {
    Ok(if fixture.settings.scenario == Scenario::Eio {
        io_errors::list(fixture)?.into_iter().map(Case::Operation).collect()
    } else {
        let is_relevant =
            |fault: &Fault| fixture.settings.past != Past::Rested || is_segment(&fault.path);
        fault::list(&fixture.versions).into_iter().filter(is_relevant).map(Case::File).collect()
    })
}
