//! A writer thread: writes a batch into its segment, syncs the segment, and reports the result.
//!
//! Each writer opens the segment by itself. Linux reports an error of writing back once to each
//! open file description. If two writers shared one, the first sync would get the error, and the
//! second would succeed although its pages were lost by the same error.

use std::io;
use std::time::{Duration, Instant};

use replication::messages::{LogWrite, SegmentId};

use super::LogError;
use super::segment_files::{SegmentFile, segment_name};
use super::shared::Shared;
use super::state::BatchTimes;
use crate::files::FileError;

#[derive(Default)]
pub(super) struct Writer {
    open: Option<OpenSegment>,
}

struct OpenSegment {
    id: SegmentId,
    file: Box<dyn SegmentFile>,
}

/// The main function of the thread.
pub(super) fn run(shared: &Shared) {
    let mut writer = Writer::default();
    while let Some(batch) = shared.next_batch() {
        let result = writer.write(shared, &batch);
        shared.finish(&batch, result);
    }
}

impl Writer {
    /// Makes a batch durable, whose writes go into one segment. Returns its times,
    /// or `None` if the disk stops and there is no segment to write into.
    pub(super) fn write(
        &mut self,
        shared: &Shared,
        batch: &[LogWrite],
    ) -> Result<Option<BatchTimes>, LogError> {
        let first = batch.first().expect("a batch has a write");
        let (segment, number) = (first.segment, first.number);
        let failed = |action| {
            move |source| {
                let error = FileError::new(action, &shared.path.join(segment_name(segment)));
                LogError::Write { number, source: error(source) }
            }
        };
        if shared.is_new(segment) {
            let ends =
                batch.iter().map(|write| write.offset.saturating_add(write.bytes.len() as u64));
            let bytes = ends.fold(shared.options.segment_bytes, u64::max);
            let opened = shared.open_segment(segment, bytes);
            if !opened.map_err(|source| LogError::Write { number, source })? {
                return Ok(None);
            }
            shared.options.changes.report();
        }
        let file = self.file(shared, segment).map_err(failed("open"))?;
        let begin = Instant::now();
        for write in batch {
            write_all_at(file, &write.bytes, write.offset).map_err(failed("write"))?;
        }
        let write = begin.elapsed();
        shared.options.changes.report_write();
        if !shared.options.durable {
            return Ok(Some(BatchTimes { write, sync: Duration::ZERO }));
        }
        let begin = Instant::now();
        file.sync().map_err(failed("sync"))?;
        Ok(Some(BatchTimes { write, sync: begin.elapsed() }))
    }

    fn file(&mut self, shared: &Shared, id: SegmentId) -> io::Result<&mut dyn SegmentFile> {
        if self.open.as_ref().is_none_or(|open| open.id != id) {
            self.open = Some(OpenSegment { id, file: shared.files.open(&segment_name(id))? });
        }
        let open = self.open.as_mut().expect("it was opened above");
        Ok(open.file.as_mut())
    }
}

/// Repeats interrupted and short writes until all bytes are written.
fn write_all_at(file: &mut dyn SegmentFile, bytes: &[u8], offset: u64) -> io::Result<()> {
    let mut written = 0;
    while written < bytes.len() {
        match file.write_at(&bytes[written..], offset + written as u64) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(more) => written += more,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
