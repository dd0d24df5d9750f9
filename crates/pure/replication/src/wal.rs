//! The format of the log on disk: what survives a crash, and how damage is told from a crash.
//!
//! The log is a sequence of *segments*; a segment is a header and then *records*. One record is the content
//! of one [`LogWrite`](crate::messages::LogWrite): entries, a hard state, or both.
//!
//! ```text
//! segment 7                                                  segment 8
//! ┌────────┬────────┬────────┬─────┬────────┬ ─ ─ ─ ─ ─ ┐    ┌────────┬────────┬ ─ ─
//! │ header │ rec 41 │ rec 42 │  …  │ rec 97 │ 0s or old │    │ header │ rec 98 │ …
//! └────────┴────────┴────────┴─────┴────────┴ ─ ─ ─ ─ ─ ┘    └────────┴────────┴ ─ ─
//!
//! record   0    4    8              16    18    19   20
//!          │len │crc │ number        │ lag │flags│ 0  │ payload: len - 20 bytes …
//! ```
//!
//! * `len` counts the whole record; a zero ends the segment.
//! * `crc` is CRC-32C over everything but itself, **seeded by the segment** ([`segment::Segment`]).
//! * `number` counts records from 1, over all segments and restarts, without gaps.
//! * `number - lag` is `synced_through`: the last record known durable when this one was written.
//! * `flags` and `payload` are explained in [`record`].
//!
//! # Torn or rotten
//!
//! After a power cut the last writes may be there whole, in part or not at all, in any combination:
//! two are in flight at once. That is a *torn tail*: none of them was acknowledged.
//! A record that was durable and can no longer be read is *rot*: a start without it would lose
//! acknowledged writes. Both look the same; later records tell them apart:
//!
//! ```text
//!  … 95 ok │ 96 bad │ 97 ok, synced_through 95 │      96 was in flight with 97: a tail, cut at 96
//!  … 95 ok │ 96 bad │ 97 ok │ 98 ok, through 96 │     96 was durable: rot, refuse to start
//! ```
//!
//! So [`replay`](replay::replay) takes the highest `synced_through` of *any* valid record, in any segment,
//! as the *covered* number: every record up to it must be there, and of those after it the whole ones are
//! kept. No record covers the last one before a crash, so an idle or stopping member writes an empty
//! record after it. A disk can lose that record together with the last writes, so the end of a
//! log at rest also has a [witness](needs_witness) outside it.
//!
//! # Writing after a crash
//!
//! Four things could go wrong when a log continues after a cut; one rule prevents the first three: **a start
//! never writes after old records. It begins a new segment, whose first record has the number
//! `covered + 1` and repeats everything that was recovered beyond `covered`; no message and no reply is sent
//! before that record is durable.**
//!
//! 1. *Old bytes are taken for new ones.* A whole record 97 after the torn 96 would fit again once a
//!    new 96 is written before it. But the new 96 is in a new segment, and the header of that
//!    segment says that it begins at 96: records with this number or a higher one in older segments are
//!    void. Inside a segment nothing is written twice, and the bytes of a file that was another
//!    segment before have another seed: the checksum of the same bytes under different seeds
//!    always differs, because CRC is linear and its state update a bijection. Seeds differ since
//!    segment ids are never used twice: two ids below 2^32 differ in a burst of at most 32 bits,
//!    which CRC-32 always detects.
//! 2. *Recovered bytes were never durable.* After `kill -9` the tail is read from the page cache; a
//!    later power cut may remove it. It was written again, so it is no longer needed.
//!    This also holds when the kernel reported a failed sync once and has since forgotten it.
//! 3. *The new segment itself is torn.* Then it holds no whole record, voids nothing, and the next
//!    start finds the same as this one. If its first record was durable, later ones in it cover it.
//! 4. *A whole segment rots, and an older one still holds void records with its numbers.* Every
//!    segment names the one before it; a different one in that place is damage.
//!
//! A tail that is larger than a segment may not fit on the disk a second time. A start writes the same bytes over it and syncs them,
//! which prevents the second fault as well. It then [counts as covered](CheckedLog::confirm_large_tail).
//!
//! # Requirements on the disk
//!
//! `Persisted` is reported for a write only when its bytes, all bytes of earlier writes and the
//! directory entries of their segments are durable. A failed write or sync is never tried again.
//! Old segments are removed from the oldest on. The log itself first says which (`oldest`
//! in a record), so that files that reappear after a crash are not taken for a gap.
//!
//! What this does *not* do: it opens no files (`storage` does), and it knows nothing of raft: an
//! entry is an index, a term and bytes.

mod end;
pub mod read;
pub mod record;
pub mod replay;
pub mod segment;
pub mod terms;
mod witness;
pub mod writer;

pub use end::{EndSearch, LogEnd};
pub use read::{LogRange, RangeReader, SegmentPart};
pub use record::{Entry, EntryKind, HardState, LogRecord, SnapshotMark};
pub use replay::{CheckedLog, IndexedEntry, Recovered, Replay, ReplayError, SegmentSource, replay};
pub use segment::Segment;
pub use terms::Terms;
pub use witness::needs_witness;
pub use writer::Writer;
