//! A set with one bit for each key of a leaf.

/// The bits below `i`, which is at most 63.
pub(super) fn below(i: usize) -> u64 {
    (1 << i) - 1
}

pub(super) fn has_bit(bits: u64, i: usize) -> bool {
    bits >> i & 1 == 1
}

pub(super) fn set_bit(bits: &mut u64, i: usize, bit: bool) {
    *bits = *bits & !(1 << i) | u64::from(bit) << i;
}

pub(super) fn insert_bit(bits: &mut u64, i: usize, bit: bool) {
    *bits = *bits & below(i) | u64::from(bit) << i | (*bits & !below(i)) << 1;
}

pub(super) fn remove_bit(bits: &mut u64, i: usize) {
    *bits = *bits & below(i) | *bits >> 1 & !below(i);
}
