//! Segments are allocated ahead, filled, recycled, and wait for space on a full disk.

use super::faulty_disk::FaultyDisk;
use super::*;
use crate::folder::Names;
use crate::log_disk::segment_files::SegmentFiles;

fn names(log: &TestLog, suffix: &str) -> Vec<String> {
    log.disk.lock().names.keys().filter(|name| name.ends_with(suffix)).cloned().collect()
}

fn count(names: &BTreeMap<String, usize>, suffix: &str) -> usize {
    names.keys().filter(|name| name.ends_with(suffix)).count()
}

fn wait_for_two_spares(log: &TestLog) {
    drop(log.disk.wait_until(|disk| count(&disk.names, ".spare") >= 2));
}

/// Receives this many events, and moves the one that is not about a write to the end: it can come
/// at any time.
fn events_with_last(log: &TestLog, count: usize, last: &Event) -> Vec<Event> {
    let mut events = log.next_events(count);
    events.sort_by_key(|event| event == last);
    events
}

#[test]
fn two_spares_are_allocated_ahead() {
    let mut log = TestLog::new();
    wait_for_two_spares(&log);
    assert_eq!(log.disk.lock().allocated, 2);
    log.append(100).expect("append");
    assert_eq!(log.event(), Event::Persisted(1));
    wait_for_two_spares(&log);
    assert_eq!(log.disk.lock().allocated, 3);
    assert_eq!(names(&log, ".wal"), ["0000000000000001.wal"]);
    assert_eq!(log.end(), End::clean());
}

#[test]
fn spares_are_filled_but_segments_are_not() {
    // The log grows by less than one step with each write, and a spare takes four steps.
    let mut log = TestLog::filling(FaultyDisk::default(), SEGMENT_BYTES / 4);
    // The first spare is filled at once, and the next one stays a step ahead of the log.
    drop(log.disk.wait_until(|disk| disk.filled_bytes == SEGMENT_BYTES));
    log.append(1000).expect("append");
    assert_eq!(log.event(), Event::Persisted(1));
    drop(log.disk.wait_until(|disk| disk.filled_bytes == SEGMENT_BYTES + SEGMENT_BYTES / 2));
    // Every second write takes a spare, which the preparer may just be filling.
    for number in 2..=200 {
        log.append(if number % 2 == 0 { 3100 } else { 1000 }).expect("append");
        assert_eq!(log.event(), Event::Persisted(number));
    }
    let disk = log.disk.lock();
    assert!(disk.filled_bytes <= disk.allocated * SEGMENT_BYTES, "some bytes were filled twice");
    drop(disk);
    assert_eq!(log.end(), End::clean());
}

#[test]
fn a_writer_waits_for_a_spare_that_is_being_filled() {
    let disk = FaultyDisk::default();
    // A spare of an earlier run, which is filled first.
    disk.allocate("0000000000000000.tmp", SEGMENT_BYTES).expect("allocate");
    disk.rename("0000000000000000.tmp", "0000000000000000.spare").expect("rename");
    disk.sync_names().expect("sync");
    disk.lock().faults.block_fills = true;
    let mut log = TestLog::filling(disk, SEGMENT_BYTES);
    drop(log.disk.wait_until(|disk| disk.is_filling));
    // The first write takes a new spare. The only other one is being filled.
    for _ in 0..2 {
        log.append(3000).expect("append");
    }
    let has_reached_spare = |log: &TestLog| {
        let state = log.log.shared.lock();
        state.spare_bytes_wanted.is_some() || state.segments.len() == 2
    };
    let deadline = std::time::Instant::now() + TIMEOUT;
    while !has_reached_spare(&log) {
        assert!(std::time::Instant::now() < deadline, "the second write needs a spare");
        std::thread::yield_now();
    }
    log.disk.continue_fills();
    assert_eq!(log.next_events(2), persisted(1..=2));
    assert_eq!(log.end(), End::clean());
}

#[test]
fn a_spare_that_cannot_be_filled_on_a_full_disk_is_still_used() {
    let disk = FaultyDisk::default();
    disk.lock().faults.filling_finds_no_space = true;
    let mut log = TestLog::filling(disk, SEGMENT_BYTES);
    for number in 1..=9 {
        log.append(3000).expect("append");
        assert_eq!(log.event(), Event::Persisted(number));
    }
    assert_eq!(log.disk.lock().filled_bytes, 0);
    assert_eq!(log.end(), End::clean());
}

#[test]
fn released_segments_are_recycled_and_at_most_four_spares_are_kept() {
    let mut log = TestLog::new();
    for number in 1..=10 {
        log.append(3000).expect("append");
        assert_eq!(log.event(), Event::Persisted(number));
    }
    wait_for_two_spares(&log);
    let allocated = log.disk.lock().allocated;
    log.log.release(SegmentId(10));
    drop(log.disk.wait_until(|disk| {
        disk.names.contains_key("000000000000000a.wal") && count(&disk.names, ".wal") == 1
    }));
    for number in 11..=12 {
        log.append(3000).expect("append");
        assert_eq!(log.event(), Event::Persisted(number));
    }
    assert!(names(&log, ".spare").len() <= 4);
    assert_eq!(log.disk.lock().allocated, allocated, "recycled segments replace new ones");
    assert_eq!(log.end(), End::clean());
}

#[test]
fn a_crash_during_a_release_leaves_no_gap_between_segments() {
    let mut log = TestLog::new();
    for number in 1..=10 {
        log.append(3000).expect("append");
        assert_eq!(log.event(), Event::Persisted(number));
    }
    log.disk.lock().name_history.clear();
    log.log.release(SegmentId(9));
    drop(log.disk.wait_until(|disk| count(&disk.names, ".wal") == 2));
    let disk = log.disk.clone();
    assert_eq!(log.end(), End::clean());
    let history = std::mem::take(&mut disk.lock().name_history);
    assert!(history.len() >= 32, "eight segments with a change and a sync each");
    for names in history {
        let ids: Vec<u64> = names
            .iter()
            .filter_map(|name| u64::from_str_radix(name.strip_suffix(".wal")?, 16).ok())
            .collect();
        let last = *ids.last().expect("the newest segment stays");
        let without_gap: Vec<u64> = (last + 1 - ids.len() as u64..=last).collect();
        assert_eq!(ids, without_gap);
        assert_eq!(last, 10);
    }
}

#[test]
fn a_write_larger_than_a_segment_gets_a_file_of_its_size_that_is_not_recycled() {
    let mut log = TestLog::new();
    log.append(100).expect("append");
    log.next_segment();
    log.append(10_000).expect("append");
    log.next_segment();
    log.append(100).expect("append");
    assert_eq!(log.next_events(3), persisted(1..=3));
    let files = || log.disk.list().expect("list").into_iter();
    let segments = files().filter(|file| file.name.ends_with(".wal"));
    let sizes: Vec<u64> = segments.map(|file| file.bytes).collect();
    assert_eq!(sizes, [SEGMENT_BYTES, 10_000, SEGMENT_BYTES]);
    log.log.release(SegmentId(3));
    drop(log.disk.wait_until(|disk| !disk.names.contains_key("0000000000000002.wal")));
    assert!(files().all(|file| file.bytes == SEGMENT_BYTES));
    assert_eq!(log.end(), End::clean());
}

#[test]
fn a_full_disk_is_reported_once_while_the_log_goes_on_in_its_reserve() {
    let disk = FaultyDisk::default();
    disk.lock().faults.files_left = Some(3);
    let mut log = TestLog::on(disk);
    wait_for_two_spares(&log);
    // The first segment takes a spare, and the third file fills the disk.
    log.append(3000).expect("append");
    assert_eq!(log.event(), Event::Persisted(1));
    wait_for_two_spares(&log);
    log.append(3000).expect("append");
    assert_eq!(events_with_last(&log, 2, &Event::Full), [Event::Persisted(2), Event::Full]);
    // This write uses the reserve.
    log.append(3000).expect("append");
    assert_eq!(log.event(), Event::Persisted(3));
    // This write waits for space, and is not lost. A release retries the allocation, even of no
    // segment.
    log.append(3000).expect("append");
    log.log.release(SegmentId(1));
    log.disk.lock().faults.files_left = Some(10);
    log.log.release(SegmentId(1));
    let events = events_with_last(&log, 2, &Event::SpaceAgain);
    assert_eq!(events, [Event::Persisted(4), Event::SpaceAgain]);
    assert_eq!(log.end(), End::clean());
}

#[test]
fn released_segments_are_used_on_a_full_disk() {
    let disk = FaultyDisk::default();
    disk.lock().faults.files_left = Some(3);
    let mut log = TestLog::on(disk);
    for _ in 1..=3 {
        log.append(3000).expect("append");
    }
    let mut events = log.next_events(4);
    events.retain(|event| *event != Event::Full);
    assert_eq!(events, persisted(1..=3), "the fourth event is `Full`");
    log.append(3000).expect("append");
    log.log.release(SegmentId(4));
    let events = events_with_last(&log, 2, &Event::SpaceAgain);
    assert_eq!(events, [Event::Persisted(4), Event::SpaceAgain]);
    assert_eq!(log.end(), End::clean());
}

#[test]
fn a_write_that_waits_for_space_when_the_log_ends_is_not_acknowledged() {
    let disk = FaultyDisk::default();
    disk.lock().faults.files_left = Some(1);
    let mut log = TestLog::on(disk);
    log.append(3000).expect("append");
    log.append(3000).expect("append");
    let end = log.end();
    assert!(!end.events.contains(&Event::Persisted(2)), "{end:?}");
    assert_eq!(end.violations, Vec::<String>::new());
}

#[test]
fn a_new_log_does_not_start_on_a_full_disk() {
    let disk = FaultyDisk::default();
    disk.lock().faults.files_left = Some(0);
    let error = TestLog::with(disk, options()).err().expect("there is no space");
    let text = "allocate log/0000000000000000.tmp: No space left on device";
    assert!(chain(&error).starts_with(text), "{}", chain(&error));
}

#[test]
fn an_allocation_that_fails_on_a_disk_with_space_stops_the_log() {
    let mut log = TestLog::new();
    wait_for_two_spares(&log);
    log.disk.lock().faults.preparing_fails = true;
    log.append(100).expect("append");
    let mut event = log.event();
    if event == Event::Persisted(1) {
        event = log.event();
    }
    let text = "allocate log/0000000000000002.tmp: Input/output error";
    assert!(matches!(&event, Event::Failed(error) if error.starts_with(text)), "{event:?}");
    assert!(matches!(log.append(100), Err(LogError::Stopped)));
    assert_eq!(log.end(), End::clean());
}
