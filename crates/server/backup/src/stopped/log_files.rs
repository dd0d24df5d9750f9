//! The log of a stopped member, as far as it is sound.

use bytes::Bytes;
use replication::messages::SegmentId;
use replication::wal::replay::Place;
use replication::wal::{ReplayError, SegmentSource};
use storage::log_disk::LogDir;

/// The segments of a log up to a place.
pub(crate) struct LogFiles {
    log: LogDir,
    /// What lies behind it is hidden.
    end: Option<Place>,
}

impl LogFiles {
    pub(crate) fn new(log: LogDir) -> LogFiles {
        LogFiles { log, end: None }
    }

    pub(crate) fn until(self, end: Place) -> LogFiles {
        LogFiles { end: Some(end), ..self }
    }
}

impl SegmentSource for LogFiles {
    fn list(&self) -> Result<Vec<SegmentId>, std::io::Error> {
        let segments = self.log.segments().map_err(std::io::Error::other)?;
        let is_seen = |segment: &SegmentId| match self.end {
            Some(end) if end.segment == *segment => end.offset > 0,
            Some(end) => segment.0 < end.segment.0,
            None => true,
        };
        Ok(segments.into_iter().filter(is_seen).collect())
    }

    fn read(&self, segment: SegmentId) -> Result<Bytes, std::io::Error> {
        let mut bytes = self.log.read(segment).map_err(std::io::Error::other)?;
        if let Some(end) = self.end.filter(|end| end.segment == segment) {
            bytes.truncate(usize::try_from(end.offset).unwrap_or(usize::MAX));
        }
        Ok(bytes.into())
    }
}

/// Where the log is damaged; `None` if this is no damage of a file.
pub(crate) fn damaged_place(error: &ReplayError) -> Option<Place> {
    match error {
        ReplayError::Rot(place)
        | ReplayError::Record { place, .. }
        | ReplayError::Gap { place, .. } => Some(*place),
        ReplayError::Missing(segment) | ReplayError::Read { segment, .. } => {
            Some(Place { segment: *segment, offset: 0 })
        }
        ReplayError::List(_)
        | ReplayError::NoName(_)
        | ReplayError::Foreign { .. }
        | ReplayError::Newer { .. } => None,
    }
}
