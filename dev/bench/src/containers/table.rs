//! Prints one line for each cell.

use std::io::{Result, Write};

use super::cell::{Cell, Container};
use super::probe::Service;
use super::verdict::{Fault, Outcome};

pub(super) fn write_head(out: &mut dyn Write) -> Result<()> {
    let head = "|  MiB | cores | members | load      | server  | result     | seconds | refusals \
        | kills | peak MiB | put/watch during | put/watch after | errors |";
    writeln!(out, "{head}\n{}", head.replace(|letter| letter != '|', "-"))
}

pub(super) fn write_row(
    out: &mut dyn Write,
    cell: Cell,
    outcome: &Outcome,
    fault: Option<Fault>,
) -> Result<()> {
    let Container { mib, cores, members } = cell.container;
    let load = format!("{:?}", cell.load).to_lowercase();
    let server = format!("{:?}", cell.server).to_lowercase();
    let result = match fault {
        None if outcome.is_served() => "served",
        None => "not served",
        Some(Fault::Killed) => "FAULT: killed",
        Some(Fault::WrongData) => "FAULT: wrong data",
        Some(Fault::RefusesWhileGreen) => "FAULT: refuses with green probes",
        Some(Fault::NotServed) => "FAULT: not served",
    };

    let Outcome { refusals, kills, .. } = outcome;
    let seconds = outcome.elapsed.as_secs_f64();
    let peak_mib = outcome.peak_bytes >> 20;
    let during = describe(outcome.probes.during);
    let after = describe(outcome.probes.after);
    let first = outcome.first_error.iter().map(|error| format!("first: {error}"));
    let last = outcome.load_error.iter().map(|error| format!("end: {error}"));
    let errors = first.chain(last).collect::<Vec<_>>().join("; ").replace(['\n', '|'], " ");

    writeln!(
        out,
        "| {mib:4} | {cores:5} | {members:7} | {load:9} | {server:7} | {result:10} | {seconds:7.1} \
         | {refusals:8} | {kills:5} | {peak_mib:8} | {during:16} | {after:15} | {errors} |"
    )?;
    out.flush()
}

fn describe(service: Option<Service>) -> &'static str {
    match service {
        None => "-",
        Some(Service::Works) => "yes/yes",
        Some(Service::NoSpace) => "NOSPACE/-",
        Some(Service::NoWatch) => "yes/no",
        Some(Service::NoPut) => "no/-",
    }
}
