//! A page in memory: its elements, each checked when it is used.
//!
//! ```text
//! head     page (8)  kind (2)  elements (2)  overflow pages (4)
//! leaf     flags (4)  position (4)  key bytes (4)  value bytes (4)
//! branch   position (4)  key bytes (4)  child page (8)
//! ```
//!
//! Positions count from the first byte of their element. The value follows its key.

use bytes::Bytes;

use super::{BRANCH, ELEMENT_BYTES, IS_BUCKET, LEAF, PAGE_HEAD_BYTES};

/// What is wrong with a page.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Damage {
    #[error("it lies outside of the file")]
    Outside,
    #[error("its head has another page number")]
    Number,
    #[error("it is neither a branch nor a leaf")]
    Kind,
    #[error("it has no elements")]
    Empty,
    #[error("an element lies outside of it")]
    Element,
    #[error("its keys are not in order")]
    Order,
    #[error("its tree is too deep")]
    Depth,
    #[error("it has a bucket where a value is expected, or the reverse")]
    Bucket,
    #[error("its writer commits faster than it can be read")]
    Overwritten,
}

#[derive(Clone, Debug)]
pub(crate) struct Page {
    pub(crate) number: u64,
    pub(crate) is_branch: bool,
    pub(crate) count: usize,
    bytes: Bytes,
}

/// The first bytes of a page.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PageHead {
    pub(crate) number: u64,
    kind: u16,
    count: u16,
    /// The pages after this one that belong to it.
    pub(crate) overflow: u32,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct LeafElement<'a> {
    pub(crate) is_bucket: bool,
    pub(crate) key: &'a [u8],
    pub(crate) value: &'a [u8],
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct BranchElement<'a> {
    pub(crate) key: &'a [u8],
    pub(crate) child: u64,
}

impl PageHead {
    pub(crate) fn decode(bytes: &[u8]) -> Option<PageHead> {
        Some(PageHead {
            number: u64_at(bytes, 0)?,
            kind: u16_at(bytes, 8)?,
            count: u16_at(bytes, 10)?,
            overflow: u32_at(bytes, 12)?,
        })
    }
}

impl Page {
    /// A page with its overflow pages.
    pub(crate) fn decode(bytes: Bytes) -> Result<Page, Damage> {
        let head = PageHead::decode(&bytes).ok_or(Damage::Outside)?;
        let is_branch = match head.kind {
            BRANCH => true,
            LEAF => false,
            _ => return Err(Damage::Kind),
        };
        let count = usize::from(head.count);
        if is_branch && count == 0 {
            return Err(Damage::Empty);
        }
        Ok(Page { number: head.number, is_branch, count, bytes })
    }

    pub(crate) fn leaf(&self, index: usize) -> Result<LeafElement<'_>, Damage> {
        self.leaf_at(index).ok_or(Damage::Element)
    }

    pub(crate) fn branch(&self, index: usize) -> Result<BranchElement<'_>, Damage> {
        self.branch_at(index).ok_or(Damage::Element)
    }

    fn leaf_at(&self, index: usize) -> Option<LeafElement<'_>> {
        let element = self.element(index)?;
        let key_bytes = usize::try_from(u32_at(element, 8)?).ok()?;
        let value_bytes = usize::try_from(u32_at(element, 12)?).ok()?;
        let (key, rest) = after(element, u32_at(element, 4)?)?.split_at_checked(key_bytes)?;
        let value = rest.get(..value_bytes)?;
        Some(LeafElement { is_bucket: u32_at(element, 0)? & IS_BUCKET != 0, key, value })
    }

    fn branch_at(&self, index: usize) -> Option<BranchElement<'_>> {
        let element = self.element(index)?;
        let key_bytes = usize::try_from(u32_at(element, 4)?).ok()?;
        let key = after(element, u32_at(element, 0)?)?.get(..key_bytes)?;
        Some(BranchElement { key, child: u64_at(element, 8)? })
    }

    /// The bytes of the page from this element on.
    fn element(&self, index: usize) -> Option<&[u8]> {
        if index >= self.count {
            return None;
        }
        self.bytes.get(PAGE_HEAD_BYTES + index * ELEMENT_BYTES..)
    }

    /// The index of the first element whose key is not less than `key`, among those of a leaf; of the element in
    /// whose subtree it would be, among those of a branch.
    pub(crate) fn find(&self, key: &[u8]) -> Result<usize, Damage> {
        let (mut low, mut high) = (0, self.count);
        while low < high {
            let middle = low.midpoint(high);
            let is_before = match self.is_branch {
                true => self.branch(middle)?.key <= key,
                false => self.leaf(middle)?.key < key,
            };
            if is_before { low = middle + 1 } else { high = middle }
        }
        Ok(if self.is_branch { low.saturating_sub(1) } else { low })
    }
}

fn after(element: &[u8], position: u32) -> Option<&[u8]> {
    element.get(usize::try_from(position).ok()?..)
}

fn u16_at(bytes: &[u8], at: usize) -> Option<u16> {
    Some(u16::from_le_bytes(bytes.get(at..at + 2)?.try_into().ok()?))
}

fn u32_at(bytes: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_le_bytes(bytes.get(at..at + 4)?.try_into().ok()?))
}

pub(crate) fn u64_at(bytes: &[u8], at: usize) -> Option<u64> {
    Some(u64::from_le_bytes(bytes.get(at..at + 8)?.try_into().ok()?))
}
