//! Small writes that the appending thread makes durable itself.

use super::{End, Event, TestLog};

/// Appends writes until one is left to the inline writer. The first of a segment never is, nor one after a slow sync.
fn leave_write(log: &mut TestLog) {
    for _ in 0..100 {
        let write = log.next_write(10);
        if log.log.append_inline(write).expect("append") {
            return;
        }
        assert_eq!(log.event(), Event::Persisted(log.number));
    }
    panic!("no write is left to the inline writer");
}

#[test]
fn a_write_that_is_left_to_the_inline_writer_becomes_durable_whoever_makes_it() {
    let mut log = TestLog::new();
    let writer = log.log.inline_writer();
    leave_write(&mut log);
    assert!(log.number > 1, "the first write opens a segment");
    writer.write();
    assert_eq!(log.event(), Event::Persisted(log.number));

    leave_write(&mut log);
    writer.decline();
    assert_eq!(log.event(), Event::Persisted(log.number));

    leave_write(&mut log);
    log.append(10).expect("append");
    writer.write();
    assert_eq!(log.next_events(2), [log.number - 1, log.number].map(Event::Persisted));

    leave_write(&mut log);
    let last = Event::Persisted(log.number);
    assert_eq!(log.end(), End { events: vec![last], violations: Vec::new() });
}

#[test]
fn a_failed_sync_of_the_inline_writer_is_a_failure_of_the_disk() {
    let mut log = TestLog::new();
    leave_write(&mut log);
    log.log.inline_writer().write();
    assert_eq!(log.event(), Event::Persisted(log.number));
    log.disk.lock().faults.sync_fails_in = Some(0);
    let write = log.next_write(10);
    log.log.append_inline(write).expect("append");
    log.log.inline_writer().write();
    let event = log.event();
    assert!(matches!(&event, Event::Failed(text) if text.contains("sync")), "{event:?}");
    log.append(10).expect_err("the disk has stopped");
    assert_eq!(log.end(), End::clean());
}
