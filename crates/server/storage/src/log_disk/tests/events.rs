//! Events are in order, true, and end with a failure.

use super::faulty_disk::{FaultyDisk, Planted};
use super::*;

#[test]
fn the_second_of_two_writes_in_flight_is_reported_after_the_first() {
    let mut log = TestLog::new();
    log.disk.lock().faults.block_syncs = true;
    log.append(100).expect("append");
    let first = log.disk.blocked_syncs(1)[0];
    log.append(100).expect("append");
    let second = log.disk.blocked_syncs(2)[1];
    log.disk.finish(second);
    // The writer of the second write takes a third one, so it has reported everything that it
    // could.
    log.append(100).expect("append");
    log.disk.blocked_syncs(2);
    assert_eq!(log.events.try_recv().ok(), None, "nothing is reported before the first write");
    assert_eq!(log.log.in_flight(), 3);
    log.disk.finish(first);
    assert_eq!(log.next_events(2), persisted(1..=2));
    log.disk.release_syncs();
    assert_eq!(log.event(), Event::Persisted(3));
    assert_eq!(log.end(), End::clean());
}

#[test]
fn writes_that_wait_for_a_writer_share_one_sync() {
    let mut log = TestLog::new();
    log.disk.lock().faults.block_syncs = true;
    for blocked in 1..=2 {
        log.append(10).expect("append");
        log.disk.blocked_syncs(blocked);
    }
    for _ in 3..=40 {
        log.append(10).expect("append");
    }
    log.disk.release_syncs();
    assert_eq!(log.next_events(40), persisted(1..=40));
    // The two that were blocked, and at most one for each writer after that.
    let syncs = log.disk.lock().syncs;
    assert!((3..=4).contains(&syncs), "{syncs} syncs for 40 writes");
    assert_eq!(log.end(), End::clean());
}

/// Appends writes of random sizes to many segments, and releases old segments.
fn append_many(writers: usize, seed: u64, planted: Planted) -> End {
    let disk = FaultyDisk::default();
    disk.lock().faults.short_writes = Some(fastrand::Rng::with_seed(seed));
    let mut log = TestLog::with(disk, LogOptions { writers, ..options() }).expect("the log starts");
    log.disk.lock().faults.planted = planted;
    let mut random = fastrand::Rng::with_seed(seed);
    for number in 1..=600_u64 {
        let size = random.usize(1..700);
        log.append(size).expect("append");
        if number % 50 == 0 {
            assert_eq!(log.next_events(50), persisted(number - 49..=number));
            log.log.release(log.segment);
        }
    }
    log.end()
}

#[test]
fn every_reported_write_is_durable_although_writes_are_short_and_interrupted() {
    for (writers, seed) in [(1, 1), (2, 2), (2, 3), (4, 4)] {
        let end = append_many(writers, seed, Planted::None);
        assert_eq!(end, End::clean(), "{writers} writers, seed {seed}");
    }
}

#[test]
fn planted_syncs_that_do_nothing_are_found() {
    let violations = append_many(2, 5, Planted::IgnoredSyncs).violations;
    assert!(violations.iter().any(|v| v == "1 is acknowledged and not durable"), "{violations:?}");
}

#[test]
fn planted_folder_syncs_that_do_nothing_are_found() {
    let violations = append_many(2, 6, Planted::IgnoredNameSyncs).violations;
    let is_found = violations.iter().any(|v| v.contains("is acknowledged and not durable"));
    assert!(is_found, "{violations:?}");
}

/// Two writes are in flight. The sync of the second one fails, and drops the pages of the first one
/// as well. The first sync returns before the second one has reported its error.
fn error_between_two_syncs(planted: Planted) -> End {
    let mut log = TestLog::new();
    log.append(10).expect("append");
    assert_eq!(log.event(), Event::Persisted(1));
    log.disk.lock().faults.block_syncs = true;
    log.disk.lock().faults.planted = planted;
    log.append(10).expect("append");
    log.disk.blocked_syncs(1);
    log.append(10).expect("append");
    let blocked = log.disk.blocked_syncs(2);
    log.disk.lock().faults.sync_fails_in = Some(0);
    log.disk.take_effect(blocked[1]);
    log.disk.finish(blocked[0]);
    let event = log.event();
    log.disk.finish(blocked[1]);
    log.disk.release_syncs();
    let mut end = log.end();
    end.events.insert(0, event);
    end
}

#[test]
fn each_writer_gets_the_error_of_a_sync() {
    let end = error_between_two_syncs(Planted::None);
    let text = "make log write 2 durable: sync log/0000000000000001.wal: Input/output error";
    assert!(
        matches!(&end.events[..], [Event::Failed(error)] if error.starts_with(text)),
        "{end:?}"
    );
    assert!(end.violations.is_empty(), "{end:?}");
}

#[test]
fn planted_writers_that_share_an_open_file_are_found() {
    let end = error_between_two_syncs(Planted::SharedOpenFile);
    assert_eq!(end.violations, ["2 is acknowledged and not durable"]);
}

#[test]
fn after_a_failed_write_or_sync_no_write_is_reported_or_accepted() {
    for successes in 0..12 {
        for is_sync in [true, false] {
            let mut log = TestLog::new();
            if is_sync {
                log.disk.lock().faults.sync_fails_in = Some(successes);
            } else {
                log.disk.lock().faults.write_fails_in = Some(successes);
            }
            let mut refused = None;
            for _ in 0..100 {
                if let Err(error) = log.append(50) {
                    refused = Some(error);
                    break;
                }
                // Waits for each write, so that each has a sync of its own.
                if matches!(log.event(), Event::Failed(_)) {
                    refused = log.append(50).err();
                    break;
                }
            }
            assert!(matches!(refused, Some(LogError::Stopped)), "{successes}: {refused:?}");
            assert_eq!(lock(&log.checker).persisted, successes, "the writes before the fault");
            assert_eq!(log.end(), End::clean());
        }
    }
}

#[test]
fn dropping_the_log_finishes_all_appended_writes() {
    let mut log = TestLog::new();
    for _ in 0..200 {
        log.append(300).expect("append");
    }
    assert_eq!(log.end(), End { events: persisted(1..=200), violations: Vec::new() });
}
