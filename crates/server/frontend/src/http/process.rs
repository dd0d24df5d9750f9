//! Metrics of the process that Go's library has, and ours lacks.

use api::Gauge;
use rustix::process::{Resource, getrlimit};

pub(super) fn files_max() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(0)
}

pub(super) fn gauges() -> [Gauge; 3] {
    let files = std::fs::read_dir("/proc/self/fd").map_or(0, |files| files.count() as u64);
    let memory_max = getrlimit(Resource::As).current.unwrap_or(u64::MAX);
    [
        Gauge::new("os_fd_limit", "The most files that the process may open.", files_max()),
        Gauge::new("os_fd_used", "Files that the process has open.", files),
        Gauge::new(
            "process_virtual_memory_max_bytes",
            "The limit of the address space.",
            memory_max,
        ),
    ]
}

/// The traffic of the network namespace, which in a container is that of the process. None if the kernel does not tell it.
pub(super) fn network_counters() -> Vec<Gauge> {
    let table = std::fs::read_to_string("/proc/self/net/netstat").unwrap_or_default();
    let counters = [
        (
            "InOctets",
            "process_network_receive_bytes_total",
            "Bytes that the network namespace has received.",
        ),
        (
            "OutOctets",
            "process_network_transmit_bytes_total",
            "Bytes that the network namespace has sent.",
        ),
    ];
    let counter = |(column, name, help)| Some(Gauge::new(name, help, ip_counter(&table, column)?));
    counters.into_iter().filter_map(counter).collect()
}

/// The table has a line of names and a line of values for each protocol.
fn ip_counter(table: &str, column: &str) -> Option<u64> {
    let mut lines =
        table.lines().filter(|line| line.starts_with("IpExt:")).map(str::split_whitespace);
    let (names, values) = (lines.next()?, lines.next()?);
    names.zip(values).find(|(name, _)| *name == column)?.1.parse().ok()
}

#[test]
fn a_counter_is_found_by_its_column() {
    let table = "TcpExt: A InOctets\nTcpExt: 1 2\nIpExt: A InOctets OutOctets\nIpExt: 3 4 5\n";
    assert_eq!(ip_counter(table, "InOctets"), Some(4));
    assert_eq!(ip_counter(table, "OutOctets"), Some(5));
    assert_eq!(ip_counter("", "InOctets"), None);
}
