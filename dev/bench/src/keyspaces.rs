//! What keyspaces cost: many of them on one member, and tenants on one cluster compared with a cluster for each.
//!
//! ```text
//! one member     create keyspaces ─▶ a few puts in each ─▶ idle: memory, CPU time ─▶ puts in one and in all, alternately
//! three members  a keyspace for each tenant ─▶ puts at a fixed rate: CPU time, memory
//! the reference  three members for each tenant, all running at once ─▶ the same puts
//! ```

mod many;
pub(crate) mod puts;
mod tenants;

use std::io::Write;
use std::time::Duration;

use anyhow::{Context as _, Result};

use crate::process::load_average;
use crate::report::{Report, Row, Table, units};
use crate::servers::{Servers, Subject};
use many::Many;
use tenants::Usage;

/// The most memory for an idle keyspace.
const IDLE_KIB_MAX: f64 = 256.0;
/// The lowest ratio of the rate in all keyspaces to the rate in one.
const RATE_RATIO_MIN: f64 = 0.8;
/// The highest ratio of CPU time and of memory to those of a cluster for each tenant.
const USAGE_RATIO_MAX: f64 = 0.1;

#[derive(clap::Args, Clone, Debug)]
pub(crate) struct Options {
    #[command(flatten)]
    servers: Servers,
    /// Divides all times and the numbers of keyspaces, tenants, connections and clients
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1000))]
    shrink: u32,
}

impl Options {
    fn count(&self, full: u32) -> u32 {
        full.div_ceil(self.shrink)
    }

    fn time(&self, full: Duration) -> Duration {
        full / self.shrink
    }
}

/// Measures and writes the table to `out` line by line. The reference needs no keyspaces.
///
/// # Errors
/// A target is missed, or a measurement has failed.
pub(crate) async fn run(options: &Options, out: &mut dyn Write, table: &mut Table) -> Result<()> {
    writeln!(out, "load average before: {}\n", load_average())?;
    let mut report = Report::with_columns(out, table, &["what", "server", "measured"])?;
    for subject in &options.servers.compared {
        let many = many::measure(&subject.program, options).await;
        let many = many.with_context(|| format!("many keyspaces: {}", subject.name))?;
        many_rows(subject, &many).iter().try_for_each(|row| report.add(row))?;
    }
    let mut reference = None;
    for subject in options.servers.all() {
        let is_reference = options.servers.is_reference(subject);
        let usage = match is_reference {
            true => tenants::in_clusters(&subject.program, options).await,
            false => tenants::in_keyspaces(&subject.program, options).await,
        };
        let usage = usage.with_context(|| format!("tenants: {}", subject.name))?;
        tenant_rows(subject, &usage, reference).iter().try_for_each(|row| report.add(row))?;
        if is_reference {
            reference = Some(usage);
        }
    }
    let missed = report.missed();
    options.servers.finish(missed, out)
}

fn many_rows(subject: &Subject, many: &Many) -> [Row; 3] {
    let row = |what, measured| Row::of(vec![what, subject.name.clone(), measured]);
    let Many { keyspaces, kib_each, idle, rate_in_one, rate_in_all } = *many;
    let ratio = rate_in_all / rate_in_one;
    let (server, idle_ones) = (subject.name.as_str(), format!("{keyspaces} idle keyspaces"));
    [
        row(
            format!("resident memory for each of {keyspaces} idle keyspaces"),
            format!("{kib_each:.0} KiB"),
        )
        .shown_in(
            &format!("memory for each of {idle_ones}"),
            server,
            units::size(kib_each * units::KIB),
        )
        .limited(kib_each, IDLE_KIB_MAX, &format!("≤ {IDLE_KIB_MAX} KiB")),
        row(
            "idle CPU time with them, and without".to_owned(),
            format!("{:.0} µs/s, {:.0} µs/s", idle.with_us, idle.without_us),
        )
        .shown_in(
            &format!("CPU time per second with {idle_ones}"),
            server,
            units::time(idle.with_us / 1e6),
        )
        .shown_in("CPU time per second without tenants", server, units::time(idle.without_us / 1e6))
        .limited(
            idle.with_us,
            idle.without_us_max,
            &format!("≤ {:.0} µs/s, the busiest second without", idle.without_us_max),
        ),
        row(
            format!("puts over {keyspaces} keyspaces, and in one"),
            format!("{rate_in_all:.0}/s, {rate_in_one:.0}/s, {ratio:.2}×"),
        )
        .shown_in(&format!("puts over {keyspaces} keyspaces"), server, units::rate(rate_in_all))
        .shown_in("puts in one keyspace", server, units::rate(rate_in_one))
        .at_least(ratio, RATE_RATIO_MIN, &format!("≥ {RATE_RATIO_MIN}×")),
    ]
}

fn tenant_rows(subject: &Subject, usage: &Usage, reference: Option<Usage>) -> [Row; 3] {
    let row = |what: &str, measured: String, shown: String| {
        let row = Row::of(vec![what.to_owned(), subject.name.clone(), measured]);
        row.shown_in(what, &subject.name, shown)
    };
    let compared = |what: &str, unit: &str, shown: String, figure: fn(&Usage) -> f64| {
        let measured = format!("{:.0} {unit}", figure(usage));
        let Some(reference) = &reference else { return row(what, measured, shown) };
        let (ratio, target) = (figure(usage) / figure(reference), format!("≤ {USAGE_RATIO_MAX}×"));
        let shown = units::compared(&shown, Some(ratio));
        row(what, format!("{measured}, {ratio:.3}×"), shown).limited(
            ratio,
            USAGE_RATIO_MAX,
            &target,
        )
    };
    let what = format!("{} tenants at {} puts/s each", usage.tenants, tenants::RATE_EACH);
    let (cpu, memory) =
        (units::time(usage.cpu_ms / 1e3), units::size(usage.memory_mib * units::MIB));
    [
        row(&what, format!("{:.0}/s", usage.rate), units::rate(usage.rate)),
        compared("their CPU time per second", "ms", cpu, |it| it.cpu_ms),
        compared("their memory, with shared pages counted once", "MiB", memory, |it| it.memory_mib),
    ]
}
