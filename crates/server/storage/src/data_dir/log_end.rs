//! Records outside the log how far it reaches, because a log without its newest file or its last
//! block looks whole.
//!
//! ```text
//! a segment is durable ─┐
//! the log is at rest ───┼─▶ DIRECTORY: segment 7, its size, how far its records reach
//! the member stops ─────┘
//! ```
//!
//! No write waits for the record. So it may lag behind the log, as it does after a run of an older
//! release, but it is never ahead.

use std::time::Instant;

use replication::messages::SegmentId;
use replication::wal::replay::Place;

use super::DataDir;
use crate::files::FileError;
use crate::log_disk::{DurableEnd, segment_path};

impl DataDir {
    pub(super) fn record_log_end(&self) -> Result<(), FileError> {
        let end = self.log_changes.end(Instant::now());
        if end.is_none() || end == self.own.lock().content.log_end {
            return Ok(());
        }

        self.edit_record(|it| it.log_end = end)
    }

    /// Where records are missing from a log whose last whole record ends at `found`, and whose torn
    /// tail begins at `cut`.
    ///
    /// # Errors
    /// The size of the segment cannot be read.
    pub fn missing_log_end(
        &self,
        found: Place,
        cut: Option<Place>,
    ) -> Result<Option<Place>, FileError> {
        let Some(recorded) = self.own.lock().content.log_end else { return Ok(None) };

        let path = segment_path(&self.log, found.segment);
        let file = path.metadata().map_err(FileError::new("read", &path))?;
        Ok(missing(recorded, found, file.len()).or(cut.filter(|cut| is_before(*cut, recorded))))
    }
}

fn missing(recorded: DurableEnd, found: Place, file_bytes: u64) -> Option<Place> {
    let segment = SegmentId(recorded.segment);
    if found.segment != segment {
        return (found.segment < segment).then_some(Place { segment, offset: 0 });
    }

    // A startup on a full disk trims the file to its records, and has no room to note that.
    let is_short = file_bytes < recorded.file_bytes && file_bytes != found.offset;
    (is_short || is_before(found, recorded)).then_some(found)
}

fn is_before(place: Place, recorded: DurableEnd) -> bool {
    (place.segment.0, place.offset) < (recorded.segment, recorded.offset)
}

#[test]
fn a_log_may_be_longer_than_recorded_or_trimmed_but_not_shorter() {
    let recorded = DurableEnd { segment: 7, offset: 300, file_bytes: 1000 };
    let at = |segment, offset| Place { segment: SegmentId(segment), offset };

    for (found, file_bytes, expected) in [
        (at(7, 300), 1000, None),
        (at(7, 400), 400, None),
        (at(8, 100), 200, None),
        (at(6, 900), 1000, Some(at(7, 0))),
        (at(7, 200), 1000, Some(at(7, 200))),
        (at(7, 200), 200, Some(at(7, 200))),
        (at(7, 400), 500, Some(at(7, 400))),
    ] {
        assert_eq!(missing(recorded, found, file_bytes), expected, "{found} of {file_bytes}");
    }
}
