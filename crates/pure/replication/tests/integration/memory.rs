//! Raft must not keep a record of each Ready that writes nothing. The test starts a process of its own, because it
//! measures the memory of the process.

use std::process::Command;

use replication::messages::{ConsensusInput, ReadRound};

use crate::support::Lone;

/// Pages in memory, where the system tells.
fn resident_pages() -> Option<u64> {
    let statm = std::fs::read_to_string("/proc/self/statm").ok()?;
    statm.split(' ').nth(1)?.parse().ok()
}

#[test]
fn readies_without_a_write_leave_no_records() {
    const IS_ALONE: &str = "NODE_TEST_IS_ALONE";
    if std::env::var_os(IS_ALONE).is_some() {
        return measure();
    }
    let mut alone = Command::new(std::env::current_exe().unwrap());
    alone.args(["--exact", "memory::readies_without_a_write_leave_no_records"]);
    let output = alone.env(IS_ALONE, "1").output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && text.contains(" 1 passed"), "{output:?}");
}

fn measure() {
    let mut lone = Lone::born();
    lone.settle();
    let mut read = |batch: u64| {
        // A read makes a Ready that nothing waits for.
        lone.inbox.push_back(ConsensusInput::ReadIndex(ReadRound(batch)));
        lone.turn();
        assert_eq!(lone.reads.drain(..).count(), 1);
    };
    (0..20_000).for_each(&mut read);
    let before = resident_pages();
    (20_000..300_000).for_each(&mut read);
    let grown = resident_pages().zip(before).map(|(now, before)| now.saturating_sub(before));
    // Without the guard 280,000 records of 48 bytes and more stay: over 3,000 pages.
    assert!(grown.unwrap_or(0) < 1000, "{grown:?} pages more");
}
