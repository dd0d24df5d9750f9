//! `make bench`: all benchmarks in an hour, as the tables and the chart of the manual.
//!
//! ```text
//! performance.md           six loads and the failover
//! performance-details.md   all other tables
//! performance.svg          the chart
//! ```

mod pages;

use std::ffi::OsString;
use std::fs;
use std::io::Write;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use tokio::runtime::Runtime;

use crate::compare;
use crate::process::Program;
use crate::progress::Progress;
use crate::report::Table;
use pages::Pages;

/// The name of a section, and the command for its table. Words in capitals stand for the servers, `--shrink` and `--rounds`.
const SECTIONS: [(&str, &str); 17] = [
    ("footprint", "beside BOTH ETCD --shrink=5 --seconds=1 --rounds=1 --settle=2"),
    ("limits", "limits ONE --only=stalled,compaction --keys=50000 --seconds=1 --rounds=1"),
    ("floods", "limits ONE --only=bounded --seconds=1"),
    ("interfaces", "interfaces ONE --seconds=0.3 --rounds=3"),
    ("security", "security ONE --seconds=1 --rounds=3"),
    ("stored", "clients BOTH ETCD SHRINK --rounds=1 --only=stored"),
    ("in-turn", "clients BOTH ETCD SHRINK --rounds=1 --only=in-turn"),
    ("leases", "clients BOTH ETCD SHRINK ROUNDS --only=leases"),
    ("locks", "clients BOTH ETCD SHRINK ROUNDS --only=locks"),
    ("reconnects", "clients BOTH ETCD SHRINK ROUNDS --only=failover"),
    ("failover", "failover MEMORY ETCD --times=7"),
    ("catch-up", "catch-up MEMORY ETCD --puts=100000"),
    ("migration", "migration BOTH ETCD --keys=50000"),
    ("keyspaces", "keyspaces MEMORY ETCD SHRINK"),
    ("regions", "regions MEMORY SHRINK"),
    ("kubernetes-cluster", "kubernetes-large NAMED_ROCKSDB ETCD GIGABYTES --members=3"),
    ("scale", "scale ROCKSDB --keys=2000000 --requests=100000 --settle=4"),
];

#[derive(clap::Args, Clone, Debug)]
#[group(skip)]
#[command(mut_arg("etcd", |etcd| etcd.required(true)), mut_arg("report_only", |flag| flag.hide(true)))]
pub(crate) struct Options {
    #[command(flatten)]
    compare: compare::Options,
    /// Only these sections besides the comparison, separated by commas. Of these, --shrink affects only stored, in-turn, leases, locks, reconnects, keyspaces, regions and kubernetes-cluster
    #[arg(long, value_delimiter = ',', value_parser = SECTIONS.map(|(name, _)| name))]
    sections: Vec<String>,
    /// Skips the comparison, and keeps all tables but --sections. Use it on the machine that the page names
    #[arg(long, requires = "sections")]
    keep_others: bool,
    /// Says on the page how the server was built, and where its data was
    #[arg(long, default_value = "an unknown build")]
    about: String,
    /// The directory with performance.md and performance-details.md, whose tables are replaced
    #[arg(long)]
    docs: PathBuf,
}

/// Measures everything, prints all results with their targets, and rewrites the pages and the chart. A missed target is no error.
///
/// # Errors
/// A measurement has failed. The pages then have the new tables up to that one.
pub(crate) fn run(options: &Options, runtime: &Runtime, out: &mut dyn Write) -> Result<()> {
    let etcd = options.compare.etcd.as_ref().context("--etcd is missing")?;
    let mut pages = Pages::read(&options.docs)?;
    let sections: Vec<_> =
        SECTIONS.iter().filter(|(name, line)| options.wants(name, line)).collect();
    // No figure of another machine stays, and a damaged page is noticed at once.
    let all = ["machine", "overview", "figures", "resources", "slow-syncs"]
        .into_iter()
        .chain(SECTIONS.map(|(name, _)| name));
    for name in all.filter(|name| !options.keep_others || sections.iter().any(|it| it.0 == *name)) {
        pages.replace(name, "Not measured.\n")?;
    }
    let mut write = |name: &str, text: &str| {
        pages.replace(name, text)?;
        pages.save()
    };
    let compare_steps = if options.keep_others { 0 } else { options.compare.steps() };
    let mut progress = Progress::new(compare_steps + sections.len());
    let mut summary = String::new();
    if !options.keep_others {
        let machine = machine(options);
        let results = runtime.block_on(compare::measure(&options.compare, &mut progress))?;
        let (figures, (targets, missed)) = (results.figures(), results.targets());
        write("machine", &machine)?;
        write("overview", &results.overview())?;
        write("figures", &figures)?;
        write("resources", &results.resources())?;
        let slow_syncs = results.slow_syncs();
        if !slow_syncs.is_empty() {
            write("slow-syncs", &slow_syncs)?;
        }
        let chart = options.docs.join("performance.svg");
        fs::write(&chart, results.chart()).with_context(|| format!("write {}", chart.display()))?;
        let chart = chart.display();
        summary = format!(
            "{figures}\n{slow_syncs}\n{targets}\ntargets missed in this table: {missed}\nwrote {chart}\n"
        );
    }
    let mut details = String::new();
    for (name, line) in sections {
        progress.next(name);
        let (mut output, mut table) = (Vec::new(), Table::default());
        crate::measure(options.command(line, etcd), &mut output, &mut table)
            .with_context(|| name.to_string())?;
        write(name, &table.markdown())?;
        details += &format!("## {name}\n\n{}\n", String::from_utf8(output)?);
    }
    drop(progress);
    Ok(writeln!(out, "{details}{summary}wrote the tables in {}", options.docs.display())?)
}

impl Options {
    fn wants(&self, name: &str, line: &str) -> bool {
        (self.sections.is_empty() || self.sections.iter().any(|wanted| wanted == name))
            && !(self.compare.without_rocksdb && line.contains("ROCKSDB"))
    }

    /// The words of a line of [`SECTIONS`].
    fn command(&self, line: &str, etcd: &Program) -> Vec<OsString> {
        let compare::Options { server, without_rocksdb, shrink, rounds, .. } = &self.compare;
        let rocksdb = format!("{server} --engine=rocksdb");
        let memory = format!("--server=memory={server} --engine=memory");
        let mut words = vec!["bench".to_owned()];
        for word in line.split(' ') {
            words.extend(match word {
                "SHRINK" => vec![format!("--shrink={shrink}")],
                "ROUNDS" => vec![format!("--rounds={rounds}")],
                "ONE" => vec![format!("--server={server} --engine=memory")],
                "ROCKSDB" => vec![format!("--server={rocksdb} --quota-backend-bytes=-1")],
                "NAMED_ROCKSDB" => vec![format!("--server=rocksdb={rocksdb}")],
                "GIGABYTES" => vec![format!("--gigabytes={}", 1.5 / f64::from(*shrink))],
                "ETCD" => vec![format!("--beside=etcd={etcd}")],
                "BOTH" if !without_rocksdb => {
                    vec![memory.clone(), format!("--server=rocksdb={rocksdb}")]
                }
                "BOTH" | "MEMORY" => vec![memory.clone()],
                word => vec![word.to_owned()],
            });
        }
        words.push("--report-only".to_owned());
        words.into_iter().map(OsString::from).collect()
    }
}

fn machine(options: &Options) -> String {
    let processors = fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let model =
        processors.lines().find_map(|line| line.strip_prefix("model name")?.split_once(':'));
    let model = model.map_or(std::env::consts::ARCH, |(_, model)| model.trim());
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let shrunk = match options.compare.shrink {
        1 => String::new(),
        shrink => format!(" The loads had 1/{shrink} of their sizes."),
    };
    let medians = match options.compare.rounds {
        1 => String::new(),
        rounds => format!(" The chart and the main table show medians of {rounds} runs."),
    };
    format!("Measured on {cores} cores ({model}) with {}.{medians}{shrunk}\n", options.about)
}
