//! Runs `bench all` and `bench scale` with little data. The tests check the tables and the chart, not the numbers.

use std::fs;
use std::path::Path;
use std::process::Command;

use testkit::programs::{checkout, metastore, skipped};

const PAGES: [&str; 2] = ["performance-details.md", "performance.md"];

#[test]
#[ignore = "make test-full runs it: it starts many clusters"]
fn the_page_gets_new_tables_and_keeps_its_text() {
    let docs = tempfile::tempdir().expect("a directory");
    for page in PAGES {
        fs::copy(checkout().join("docs").join(page), docs.path().join(page)).expect("copied");
    }
    let old = read_pages(docs.path());
    let mut bench = Command::new(env!("CARGO_BIN_EXE_bench"));
    bench.args([
        "all",
        "--shrink=200",
        "--rounds=1",
        "--sections=interfaces,keyspaces,regions",
        "--without-rocksdb",
    ]);
    // The same binary stands in for etcd. `make bench` also names both by relative paths.
    bench.current_dir(metastore().parent().expect("a directory"));
    bench.args(["--server=./metastore", "--etcd=./metastore"]);
    let output = bench.arg("--docs").arg(docs.path()).output().expect("it starts");
    let progress = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{progress}");
    let has_strace = !progress.contains("slow syncs are not measured");
    assert!(progress.contains(if has_strace { "[41/41] " } else { "[39/39] " }), "{progress}");

    let new = read_pages(docs.path());
    let is_text =
        |line: &&str| !["|", "Measured on", "Not measured"].iter().any(|it| line.starts_with(it));
    assert!(old.lines().filter(is_text).eq(new.lines().filter(is_text)), "{new}");
    assert!(!new.contains("| … RocksDB"), "a row of the old table\n{new}");
    assert!(new.contains("<!-- bench: kubernetes-cluster -->\nNot measured.\n"), "{new}");
    for load in ["Kubernetes, 200 writes/s", "… bare gRPC", "put to 1,000 watch streams"] {
        let row = new.lines().find(|line| line.starts_with(&format!("| {load} | ")));
        let cells: Vec<&str> = row.expect(load).split(" | ").collect();
        // System calls need `perf`, and allocations a longer run.
        let measured = [1, 2, 3, 5].map(|at| cells[at].starts_with(|c: char| c.is_ascii_digit()));
        assert_eq!(measured, [true; 4], "{cells:?}");
    }
    if has_strace {
        let (_, row) = new.split_once("| Kubernetes, 200 writes/s, slow syncs | ").expect("a row");
        let cells: Vec<&str> = row.split(" | ").collect();
        let number = |at: usize| cells[at].split(' ').next()?.parse::<f64>().ok();
        let unit = cells[0].split(' ').nth(1);
        let is_delayed = unit == Some("s") || (unit == Some("ms") && number(0) >= Some(3.0));
        assert!(is_delayed && number(1) > Some(0.0), "each write waits for a delayed sync\n{new}");
    } else {
        skipped::<()>("strace is missing, or may not trace");
    }
    assert!(new.contains("| Kubernetes, highest rate: memory | "), "{new}");
    let (_, overview) = new.split_once("<!-- bench: overview -->\n").expect("a section");
    let loads = overview.lines().skip(2).take_while(|line| line.starts_with('|'));
    assert_eq!(loads.count(), 6, "{overview}");
    let mut tables = new.lines().filter(|line| line.starts_with('|'));
    assert!(tables.all(|row| !row.contains(['≤', '≥', '*'])), "the page has no targets\n{new}");
    assert!(new.contains("| puts over 5 keyspaces | "), "{new}");
    assert!(new.contains("| longest put during a switch | "), "{new}");
    let chart = fs::read_to_string(docs.path().join("performance.svg")).expect("a chart");
    assert!(chart.contains(">Kubernetes, 200 writes/s</text>"), "{chart}");
}

#[test]
fn one_section_can_be_measured_alone() {
    let docs = tempfile::tempdir().expect("a directory");
    fs::write(docs.path().join("performance.md"), "").expect("written");
    let (path, marker) =
        (docs.path().join("performance-details.md"), "<!-- bench: keyspaces -->\n");
    let before = format!("<!-- bench: figures -->\nkept\n<!-- end -->\n{marker}");
    fs::write(&path, format!("{before}stale\n<!-- end -->\n")).expect("written");
    let mut bench = Command::new(env!("CARGO_BIN_EXE_bench"));
    bench.args(["all", "--shrink=200", "--sections=keyspaces", "--keep-others"]);
    bench.arg("--server").arg(metastore()).arg("--etcd").arg(metastore());
    let output = bench.arg("--docs").arg(docs.path()).output().expect("it starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

    let new = fs::read_to_string(&path).expect("it is there");
    let table = new.strip_prefix(&before).expect("the other section is unchanged");
    assert!(
        table.contains("| their CPU time per second | ") && !table.contains("stale"),
        "{table}"
    );
    assert!(!docs.path().join("performance.svg").exists());
}

#[test]
fn a_run_at_scale_reports_each_step_and_ends_with_equal_hashes() {
    let server = format!("--server={} --log-segment-bytes=1048576", metastore().display());
    let mut bench = Command::new(env!("CARGO_BIN_EXE_bench"));
    bench.args(["scale", &server, "--keys=1000", "--puts-per-txn=7", "--scattered"]);
    bench.args(["--requests=100", "--rate=20", "--limit-mib=2048", "--settle=0"]);
    let output = bench.output().expect("it starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

    let table = String::from_utf8_lossy(&output.stdout);
    for what in ["loading 1000 keys", "restart", "CPU time of a random get", "join under 20 puts/s"]
    {
        assert!(table.contains(&format!("| {what} | ")), "{table}");
    }
    assert!(table.contains("| ≤ 2048 MiB | yes |"), "{table}");
    assert!(table.contains("| hashes of both members | equal"), "{table}");
}

fn read_pages(docs: &Path) -> String {
    PAGES.map(|page| fs::read_to_string(docs.join(page)).expect("a page")).concat()
}
