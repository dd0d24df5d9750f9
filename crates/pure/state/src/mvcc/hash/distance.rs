//! Writes a version as its distance from another one. It has a sub only if that is not the usual
//! one.

use crate::mvcc::record::wire::{read_varint, write_varint};
use crate::types::{Revision, Version};

/// A distance and a sub.
pub(super) const DISTANCE_BYTES_MAX: usize = 10 + 5;

/// Writes `version`, which is not below `last`.
pub(super) fn write_after(last: Version, version: Version, emit: impl FnMut(u8)) {
    let distance = version.main.0.abs_diff(last.main.0);
    write(distance, version.sub, usual_sub(last, distance), emit);
}

/// `None` at the end of `bytes`.
pub(super) fn read_after(last: Version, bytes: &mut &[u8]) -> Option<Version> {
    let (distance, sub) = read(bytes)?;
    let main = Revision(last.main.0.wrapping_add_unsigned(distance));
    Some(Version { main, sub: sub.unwrap_or(usual_sub(last, distance)) })
}

/// Writes `version`, which is below `later`.
pub(super) fn write_before(later: Version, version: Version, emit: impl FnMut(u8)) {
    write(later.main.0.abs_diff(version.main.0), version.sub, 0, emit);
}

pub(super) fn read_before(later: Version, bytes: &mut &[u8]) -> Option<Version> {
    let (distance, sub) = read(bytes)?;
    let main = Revision(later.main.0.wrapping_sub_unsigned(distance));
    Some(Version { main, sub: sub.unwrap_or(0) })
}

/// The sub of the change after `last`, unless others lie between them.
pub(super) fn usual_sub(last: Version, distance: u64) -> u32 {
    if distance == 0 { last.sub.wrapping_add(1) } else { 0 }
}

fn write(distance: u64, sub: u32, usual_sub: u32, mut emit: impl FnMut(u8)) {
    write_varint(distance << 1 | u64::from(sub != usual_sub), &mut emit);
    if sub != usual_sub {
        write_varint(sub.into(), emit);
    }
}

fn read(bytes: &mut &[u8]) -> Option<(u64, Option<u32>)> {
    let head = read_varint(bytes)?;
    let sub = if head & 1 == 1 { Some(u32::try_from(read_varint(bytes)?).ok()?) } else { None };
    Some((head >> 1, sub))
}
