//! Runs the simulator for long. `cargo xtask sim` and `cargo xtask mutants` build and start it.
//!
//! ```text
//! simulate run --hours 10 --jobs 2           new seeds until so much time was simulated
//! simulate run --seed 7 --without kill       one run, with a part of its settings switched off
//! simulate run --seed 7 NAME                 one run with a deliberate bug
//! simulate startups --from 0 --seeds 1728    the search of startups; `--seed 7 --log debug` shows one run
//! simulate cases --seeds 10                  the fixed orders of faults, with the timing of each seed
//! simulate mutants [NAME…]                   searches deliberate bugs and records their seeds; with the feature `mutants`
//! simulate mutants --replay [NAME…]          runs only the recorded seeds
//! ```
#![allow(clippy::print_stdout, reason = "its output is its purpose")]

mod attempt;
mod hours;
#[cfg(feature = "mutants")]
mod mutant_seeds;
#[cfg(feature = "mutants")]
mod mutants;
mod startups;

use std::process::ExitCode;

use sim::shrink::Replay;

/// The arguments. Those that do not fit the task are ignored.
#[derive(Debug, Default)]
struct Options {
    hours: f64,
    jobs: usize,
    /// The first seed of a search.
    from: Option<u64>,
    seed: Option<u64>,
    /// The log of the members in a run of one seed.
    log: Option<tracing::Level>,
    /// For a run of one seed.
    replay: Replay,
    /// The most seeds for a deliberate bug.
    seeds: Option<u64>,
    /// Run the recorded seeds of the deliberate bugs instead of a search.
    replays_mutants: bool,
    names: Vec<String>,
}

fn main() -> ExitCode {
    let mut arguments = std::env::args().skip(1);
    let task = arguments.next().unwrap_or_default();
    let options = match parse(arguments) {
        Ok(options) => options,
        Err(what) => {
            println!("{what}");
            return ExitCode::from(2);
        }
    };
    attempt::keep_panics_quiet();
    #[cfg(feature = "mutants")]
    if options.seed.is_some()
        && let Err(what) = mutants::switch_on(&options.names)
    {
        println!("{what}");
        return ExitCode::from(2);
    }

    let passed = match task.as_str() {
        "run" if options.seed.is_some() => hours::replay(&options.replay, options.log),
        "run" => hours::run(options.hours, options.jobs, options.from),
        "startups" => startups::run(&options, |seed| sim::cluster::startups::run(seed).map(drop)),
        "cases" => startups::run(&options, sim::cluster::startups::run_cases),
        #[cfg(feature = "mutants")]
        "mutants" => {
            let seeds = options.seeds.unwrap_or(mutants::SEEDS_MAX);
            let outcome = if options.replays_mutants {
                mutants::replay(options.jobs, &options.names)
            } else {
                mutants::search(options.jobs, seeds, &options.names)
            };
            outcome.inspect_err(|what| println!("{what}")).unwrap_or(false)
        }
        _ => {
            println!("there is no task `{task}` in this build");
            return ExitCode::from(2);
        }
    };
    if passed { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn parse(mut arguments: impl Iterator<Item = String>) -> Result<Options, String> {
    let jobs = std::thread::available_parallelism().map_or(1, usize::from);
    let mut options = Options { hours: 1.0, jobs, ..Options::default() };
    while let Some(name) = arguments.next() {
        if !name.starts_with("--") {
            options.names.push(name);
            continue;
        }
        if name == "--replay" {
            options.replays_mutants = true;
            continue;
        }
        let value = arguments.next().ok_or_else(|| format!("{name} needs a value"))?;
        let number = || value.parse::<u64>().map_err(|error| format!("read {name}: {error}"));
        match name.as_str() {
            "--hours" => {
                options.hours = value.parse().map_err(|error| format!("read {name}: {error}"))?;
            }
            "--jobs" => options.jobs = usize::try_from(number()?).unwrap_or(usize::MAX).max(1),
            "--from" => options.from = Some(number()?),
            "--seed" => options.seed = Some(number()?),
            "--without" => options.replay.without = value.split(',').map(str::to_owned).collect(),
            "--faulty-ms" => options.replay.faulty_ms = Some(number()?),
            "--seeds" => options.seeds = Some(number()?),
            "--log" => {
                options.log = Some(value.parse().map_err(|error| format!("read {name}: {error}"))?);
            }
            _ => return Err(format!("unknown argument {name}")),
        }
    }
    options.replay.seed = options.seed.unwrap_or(0);
    Ok(options)
}
