//! CRC-32C checksums that can be joined: from those of `a` and `b` follows that of `a ‖ b`.
//!
//! ```text
//! crc(a ‖ b) = crc(a) · x^(8·len b) + crc(b)       modulo the polynomial, + is xor
//! ```
//!
//! A [`Checksum`] carries `x^(8·len)` beside the CRC, so that joining is one multiplication: 10 ns,
//! where `crc32c_combine` takes 7 µs.

use std::sync::LazyLock;

/// The Castagnoli polynomial, reflected: bit 31 is `x^0`.
const POLYNOMIAL: u32 = 0x82f6_3b78;
const ONE: u32 = 1 << 31;

/// The CRC of some bytes, and their length in the form that joining needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Checksum {
    crc: u32,
    /// `x^(8·length)`.
    shift: u32,
}

impl Checksum {
    /// The checksum of `length` bytes that have this CRC.
    pub fn new(crc: u32, length: u64) -> Checksum {
        Checksum { crc, shift: shift(length) }
    }

    /// The checksum of these bytes and then those of `next`.
    pub(super) fn followed_by(self, next: Checksum) -> Checksum {
        Checksum { crc: next.append_to(self.crc), shift: multiply(self.shift, next.shift) }
    }

    /// The CRC of the bytes of `crc` followed by these.
    pub fn append_to(self, crc: u32) -> u32 {
        multiply(crc, self.shift) ^ self.crc
    }
}

/// `value · x`.
const fn times_x(value: u32) -> u32 {
    if value & 1 == 1 { (value >> 1) ^ POLYNOMIAL } else { value >> 1 }
}

/// `[k][b]`: byte `b` of a register, times `x^(8·(k + 1))`.
static BYTES: [[u32; 256]; 4] = {
    let mut table = [[0; 256]; 4];
    let mut byte: u32 = 0;
    while byte < 256 {
        let (mut value, mut k) = (byte, 0);
        while k < 32 {
            value = times_x(value);
            k += 1;
            if k % 8 == 0 {
                table[k / 8 - 1][byte as usize] = value;
            }
        }
        byte += 1;
    }
    table
};

/// `a · b`, without branches: of every factor each fourth bit is taken at a time, which leaves
/// space for the carries of a column's sum (at most 8).
fn multiply(a: u32, b: u32) -> u32 {
    const EVERY_FOURTH: u64 = 0x1111_1111_1111_1111;
    let parts = |value: u32| [0, 1, 2, 3].map(|k| u64::from(value) & (EVERY_FOURTH << k));
    let (a, b) = (parts(a), parts(b));
    let column =
        |k: usize| (0..4).fold(0, |sum, i| sum ^ (a[i] * b[(k + 4 - i) % 4])) & (EVERY_FOURTH << k);
    let product = (column(0) | column(1) | column(2) | column(3)) << 1;
    // The product has 64 bits; its lower half is reduced byte by byte.
    let [b0, b1, b2, b3, high @ ..] = product.to_le_bytes();
    [b0, b1, b2, b3]
        .into_iter()
        .zip(BYTES.iter().rev())
        .fold(u32::from_le_bytes(high), |sum, (byte, table)| sum ^ table[usize::from(byte)])
}

/// `x^(8·length)`.
fn shift(length: u64) -> u32 {
    const PAGE: u64 = 4096;
    static SHORT: LazyLock<Vec<u32>> = LazyLock::new(|| {
        let next = |value: &u32| Some((0..8).fold(*value, |value, _| times_x(value)));
        std::iter::successors(Some(ONE), next).take(4097).collect()
    });
    let short = &SHORT[usize::try_from(length % PAGE).expect("below 4096")];
    (0..length / PAGE).fold(*short, |product, _| multiply(product, SHORT[4096]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn joined_checksums_are_those_of_the_joined_bytes() {
        let bytes: Vec<u8> = (0..20_000_u32).map(|i| ((i * i) >> 3).to_le_bytes()[0]).collect();
        for split in [0, 1, 2, 3, 4, 17, 4095, 4096, 4097, 12_288, 19_999, 20_000] {
            let (first, second) = bytes.split_at(split);
            let second =
                Checksum { crc: crc32c::crc32c(second), shift: shift(second.len() as u64) };
            let joined = second.append_to(crc32c::crc32c(first));
            assert_eq!(joined, crc32c::crc32c(&bytes), "split at {split}");
        }
    }
}
