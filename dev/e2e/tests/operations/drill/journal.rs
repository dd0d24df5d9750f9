//! What a drill has done so far, for the report of a failure.

use std::cell::RefCell;
use std::fmt::Display;
use std::io::Write as _;
use std::rc::Rc;

use time::OffsetDateTime;

/// Clones share their lines.
#[derive(Clone, Default)]
pub(super) struct Journal(Rc<RefCell<Vec<String>>>);

impl Journal {
    /// Adds a line with the time in UTC, as in the logs of the members. Leaves out a repetition.
    pub(super) fn note(&self, event: impl Display) {
        let (mut lines, event) = (self.0.borrow_mut(), event.to_string());
        if !lines.last().is_some_and(|last| last.ends_with(&event)) {
            let (hour, minute, second, ms) = OffsetDateTime::now_utc().to_hms_milli();
            lines.push(format!("{hour:02}:{minute:02}:{second:02}.{ms:03} {event}"));
        }
    }

    pub(super) fn text(&self) -> String {
        self.0.borrow().join("\n")
    }
}

/// Prints a line at once, also if the test passes.
pub(super) fn say(line: &str) {
    let _ = writeln!(std::io::stdout(), "{line}");
}
