//! The meta pages: where the newest state of the file begins.
//!
//! ```text
//! magic (4)  version=2 (4)  page size (4)  flags (4)  root page (8)  sequence (8)
//! freelist page (8)  page count (8)  transaction (8)  FNV-1a of everything before (8)
//! ```

use super::{META, PAGE_HEAD_BYTES};

const MAGIC: u32 = 0xED0C_DAED;
const VERSION: u32 = 2;
/// The content without its checksum.
const SUMMED_BYTES: usize = 56;
/// A meta page with its head.
pub(crate) const META_BYTES: usize = PAGE_HEAD_BYTES + SUMMED_BYTES + 8;
/// The freelist is not in the file: whoever opens it for writing finds the free pages.
const NO_FREELIST: u64 = u64::MAX;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Meta {
    pub(crate) page_bytes: u32,
    pub(crate) root: u64,
    pub(crate) page_count: u64,
    pub(crate) transaction: u64,
}

impl Meta {
    /// `None` if the bytes are not a whole meta page.
    pub(crate) fn decode(page: &[u8; META_BYTES]) -> Option<Meta> {
        let body = &page[PAGE_HEAD_BYTES..];
        let u32_at = |at: usize| Some(u32::from_le_bytes(body.get(at..at + 4)?.try_into().ok()?));
        let u64_at = |at: usize| Some(u64::from_le_bytes(body.get(at..at + 8)?.try_into().ok()?));
        let is_sound = u32_at(0)? == MAGIC
            && u32_at(4)? == VERSION
            && u64_at(SUMMED_BYTES)? == fnv1a(&body[..SUMMED_BYTES]);
        let meta = Meta {
            page_bytes: u32_at(8)?,
            root: u64_at(16)?,
            page_count: u64_at(40)?,
            transaction: u64_at(48)?,
        };
        (is_sound && meta.page_bytes.is_power_of_two() && meta.page_bytes >= 1024).then_some(meta)
    }

    /// The content of the page with this number, without the zeros at its end.
    pub(crate) fn encode(&self, page: u64) -> [u8; META_BYTES] {
        let mut bytes = Vec::with_capacity(META_BYTES);
        bytes.extend(page.to_le_bytes());
        bytes.extend(META.to_le_bytes());
        bytes.extend([0; 6]);
        for number in [MAGIC, VERSION, self.page_bytes, 0] {
            bytes.extend(number.to_le_bytes());
        }
        for number in [self.root, 0, NO_FREELIST, self.page_count, self.transaction] {
            bytes.extend(number.to_le_bytes());
        }
        bytes.extend(fnv1a(&bytes[PAGE_HEAD_BYTES..]).to_le_bytes());
        bytes.try_into().expect("the numbers have a fixed length")
    }
}

fn fnv1a(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
    })
}
