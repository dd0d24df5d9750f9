//! Runs the measurements of threads and instructions on the binary of this build.

use std::ffi::OsString;

use testkit::programs::metastore;

fn bench(arguments: &[&str]) -> String {
    let mut table = Vec::new();
    let line = ["bench"].iter().chain(arguments).map(OsString::from);
    let result = bench::run(line, &mut table);

    let table = String::from_utf8(table).expect("a table is text");
    result.unwrap_or_else(|error| panic!("{error:#}\n{table}"));
    table
}

/// The number after the first cells of a row.
fn figure(table: &str, cells: &str) -> f64 {
    let (_, rest) = table.split_once(&format!("| {cells} | ")).expect(table);
    rest.split(' ').next().and_then(|number| number.parse().ok()).expect(table)
}

#[test]
#[cfg(target_arch = "x86_64")]
fn a_get_takes_no_shared_lock_and_writes_few_shared_words() {
    let table = bench(&["shared-writes", &format!("--server={}", metastore().display())]);

    // The budget for requests is always among them.
    assert!((2.0..=8.0).contains(&figure(&table, "shared writes of a get")), "{table}");
}

#[test]
fn the_serial_threads_are_measured_beside_few_and_many_others() {
    let server = format!("--server=ours={} --log-segment-bytes=1048576", metastore().display());
    let table = bench(&["threads", &server, "--shrink=100", "--rounds=1", "--report-only"]);

    for shape in ["overwriting keys", "deleting all keys", "the compaction afterwards"] {
        assert!(figure(&table, &format!("{shape} | ours")) > 0.0, "{table}");
    }
}
