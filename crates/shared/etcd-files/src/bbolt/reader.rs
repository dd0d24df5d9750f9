//! Reads a file page by page.
//!
//! Each entry that a cursor returns has a greater key than the one before it, so a damaged file cannot keep a reader
//! in a loop.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use bytes::Bytes;

use super::meta::{META_BYTES, Meta};
use super::page::{Damage, Page, PageHead, u64_at};
use super::{BUCKET_HEAD_BYTES, PAGE_HEAD_BYTES};

/// The deepest tree that is read. A sound one with two children in each branch would have more pages than a file.
const DEPTH_MAX: usize = 64;

/// The page sizes at which the second meta page is searched if the first one is damaged: 1 KiB to 16 MiB.
const PAGE_SIZES: std::ops::Range<u32> = 10..25;

/// How often the way to an entry of a [`Live`] file is read again. It takes microseconds, and a commit takes two syncs.
const ATTEMPTS_MAX: usize = 1000;

/// A file, or its bytes in memory.
pub trait ReadAt: Send + Sync {
    /// The length in bytes.
    ///
    /// # Errors
    /// It is not known.
    fn size(&self) -> io::Result<u64>;

    /// Fills `bytes` from this offset on.
    ///
    /// # Errors
    /// There are fewer bytes, or they cannot be read.
    fn read_at(&self, offset: u64, bytes: &mut [u8]) -> io::Result<()>;

    /// See [`Live`].
    fn is_live(&self) -> bool {
        false
    }
}

/// A file that another process writes meanwhile.
///
/// bbolt reuses the pages of a transaction only after it has committed the next one. So a page is valid if its transaction is still
/// the newest after it was read. Otherwise a cursor continues after its last key in the newest transaction: it returns every entry
/// that stays in the file, but not the state of one moment.
pub struct Live<F>(pub F);

impl<F: ReadAt> ReadAt for Live<F> {
    fn size(&self) -> io::Result<u64> {
        self.0.size()
    }

    fn read_at(&self, offset: u64, bytes: &mut [u8]) -> io::Result<()> {
        self.0.read_at(offset, bytes)
    }

    fn is_live(&self) -> bool {
        true
    }
}

impl ReadAt for File {
    fn size(&self) -> io::Result<u64> {
        Ok(self.metadata()?.len())
    }

    fn read_at(&self, offset: u64, bytes: &mut [u8]) -> io::Result<()> {
        self.read_exact_at(bytes, offset)
    }
}

impl ReadAt for Vec<u8> {
    fn size(&self) -> io::Result<u64> {
        Ok(self.len() as u64)
    }

    fn read_at(&self, offset: u64, bytes: &mut [u8]) -> io::Result<()> {
        let from = usize::try_from(offset).ok().and_then(|from| self.get(from..));
        let found = from.and_then(|rest| rest.get(..bytes.len()));
        bytes.copy_from_slice(found.ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }
}

/// Why a file cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error("read page {page}")]
    Io { page: u64, source: io::Error },
    /// Both meta pages are missing or damaged.
    #[error("not a file of bbolt: it has no valid meta page")]
    NoMeta,
    #[error("page {page} is damaged: {damage}")]
    Damaged { page: u64, damage: Damage },
}

/// An open file. Clones share it.
#[derive(Clone)]
pub struct Database {
    source: Arc<dyn ReadAt>,
    source_bytes: u64,
    meta: Meta,
}

impl Database {
    /// Finds the newest state in a file.
    ///
    /// # Errors
    /// It is not a file of bbolt, or cannot be read.
    pub fn open(source: impl ReadAt + 'static) -> Result<Database, ReadError> {
        Database::newest(Arc::new(source))
    }

    fn newest(source: Arc<dyn ReadAt>) -> Result<Database, ReadError> {
        let io = |source| ReadError::Io { page: 0, source };
        let source_bytes = source.size().map_err(io)?;
        let meta_at = |offset: u64| -> Result<Option<Meta>, ReadError> {
            if offset.checked_add(META_BYTES as u64).is_none_or(|end| end > source_bytes) {
                return Ok(None);
            }
            let mut page = [0; META_BYTES];
            source.read_at(offset, &mut page).map_err(io)?;
            Ok(Meta::decode(&page))
        };
        let first = meta_at(0)?;
        let mut second = None;
        let sizes = match first {
            Some(first) => vec![first.page_bytes],
            None => PAGE_SIZES.map(|bits| 1 << bits).collect(),
        };
        for page_bytes in sizes {
            let found = meta_at(u64::from(page_bytes))?;
            second = second.or(found.filter(|meta| meta.page_bytes == page_bytes));
        }
        let meta = first.into_iter().chain(second).max_by_key(|meta| meta.transaction);
        let meta = meta.ok_or(ReadError::NoMeta)?;
        // A live file may have grown for this transaction.
        let source_bytes = source.size().map_err(io)?;
        Ok(Database { source, source_bytes, meta })
    }

    /// Repeats `read` with the newest transaction, until no commit has interrupted it.
    fn retry<T>(&self, read: impl Fn(&Database) -> Result<T, ReadError>) -> Result<T, ReadError> {
        let mut result = read(self);
        for _ in 0..ATTEMPTS_MAX {
            if !is_overwritten(&result) {
                break;
            }
            result = read(&Database::newest(Arc::clone(&self.source))?);
        }
        result
    }

    /// Whether a later transaction is committed.
    fn is_outdated(&self) -> io::Result<bool> {
        let Meta { transaction, page_bytes, .. } = self.meta;
        for offset in [0, u64::from(page_bytes)] {
            let mut page = [0; META_BYTES];
            self.source.read_at(offset, &mut page)?;
            if Meta::decode(&page).is_some_and(|meta| meta.transaction > transaction) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The bytes of all pages, free ones included. The file may be longer.
    pub fn size_bytes(&self) -> u64 {
        self.meta.page_count.saturating_mul(u64::from(self.meta.page_bytes))
    }

    /// The names of all buckets, in ascending order.
    ///
    /// # Errors
    /// The file is damaged or cannot be read.
    pub fn bucket_names(&self) -> Result<Vec<Bytes>, ReadError> {
        self.retry(|database| {
            let mut names = Vec::new();
            let mut cursor = database.root().descend(b"")?;
            while let Some(index) = cursor.advance()? {
                names.push(Bytes::copy_from_slice(cursor.element(index)?.key));
            }
            Ok(names)
        })
    }

    /// The bucket with this name.
    ///
    /// # Errors
    /// The file is damaged or cannot be read.
    pub fn bucket(&self, name: &[u8]) -> Result<Option<Bucket>, ReadError> {
        self.retry(|database| database.find_bucket(name))
    }

    fn find_bucket(&self, name: &[u8]) -> Result<Option<Bucket>, ReadError> {
        let mut cursor = self.root().descend(name)?;
        let Some(index) = cursor.advance()? else { return Ok(None) };
        let element = cursor.element(index)?;
        if element.key != name {
            return Ok(None);
        }
        let page = cursor.page_number();
        let damaged = |damage| ReadError::Damaged { page, damage };
        let root = u64_at(element.value, 0).filter(|_| element.is_bucket);
        let root = match root.ok_or(damaged(Damage::Bucket))? {
            // A small bucket is a page within the value of its entry.
            0 => {
                let inline = element.value.get(BUCKET_HEAD_BYTES..).unwrap_or_default();
                let inline = Page::decode(Bytes::copy_from_slice(inline)).map_err(damaged)?;
                if inline.is_branch {
                    return Err(damaged(Damage::Kind));
                }
                Root::Inline(inline)
            }
            number => Root::Page(number),
        };
        Ok(Some(Bucket { database: self.clone(), name: Bytes::copy_from_slice(name), root }))
    }

    /// A cursor in a bucket that an earlier transaction had.
    fn seek_again(&self, name: &[u8], key: &[u8]) -> Result<Cursor, ReadError> {
        let missing = ReadError::Damaged { page: self.meta.root, damage: Damage::Bucket };
        self.find_bucket(name)?.ok_or(missing)?.descend(key)
    }

    /// The bucket of all buckets.
    fn root(&self) -> Bucket {
        Bucket { database: self.clone(), name: Bytes::new(), root: Root::Page(self.meta.root) }
    }

    fn page(&self, number: u64) -> Result<Page, ReadError> {
        let page = self.read_page(number);
        let io = |source| ReadError::Io { page: 0, source };
        if self.source.is_live() && self.is_outdated().map_err(io)? {
            return Err(ReadError::Damaged { page: number, damage: Damage::Overwritten });
        }
        page
    }

    fn read_page(&self, number: u64) -> Result<Page, ReadError> {
        let damaged = |damage| ReadError::Damaged { page: number, damage };
        let page_bytes = u64::from(self.meta.page_bytes);
        // The pages of the two metas are never part of a tree.
        let is_inside = (2..self.meta.page_count).contains(&number);
        let offset = number.checked_mul(page_bytes).filter(|_| is_inside);
        let offset = offset.ok_or(damaged(Damage::Outside))?;
        let read = |bytes: u64| {
            let end = offset.checked_add(bytes).filter(|end| *end <= self.source_bytes);
            let length = end.and_then(|_| usize::try_from(bytes).ok());
            let mut page = vec![0; length.ok_or(damaged(Damage::Outside))?];
            let read = self.source.read_at(offset, &mut page);
            read.map_err(|source| ReadError::Io { page: number, source })?;
            Ok(page)
        };
        let mut page = read(page_bytes)?;
        let head = PageHead::decode(&page[..PAGE_HEAD_BYTES]).ok_or(damaged(Damage::Outside))?;
        if head.number != number {
            return Err(damaged(Damage::Number));
        }
        if head.overflow > 0 {
            page = read(page_bytes.saturating_mul(u64::from(head.overflow) + 1))?;
        }
        Page::decode(page.into()).map_err(damaged)
    }
}

fn is_overwritten<T>(result: &Result<T, ReadError>) -> bool {
    matches!(result, Err(ReadError::Damaged { damage: Damage::Overwritten, .. }))
}

#[derive(Clone)]
enum Root {
    Page(u64),
    Inline(Page),
}

/// A bucket: entries in the order of their keys.
#[derive(Clone)]
pub struct Bucket {
    database: Database,
    name: Bytes,
    root: Root,
}

/// A key with its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry<'a> {
    pub key: &'a [u8],
    pub value: &'a [u8],
}

impl Bucket {
    /// Begins at the first entry.
    ///
    /// # Errors
    /// The file is damaged or cannot be read.
    pub fn first(&self) -> Result<Cursor, ReadError> {
        self.seek(b"")
    }

    /// Begins at the first entry whose key is not less than `key`.
    ///
    /// # Errors
    /// The file is damaged or cannot be read.
    pub fn seek(&self, key: &[u8]) -> Result<Cursor, ReadError> {
        match self.descend(key) {
            result if is_overwritten(&result) => {
                self.database.retry(|database| database.seek_again(&self.name, key))
            }
            result => result,
        }
    }

    fn descend(&self, key: &[u8]) -> Result<Cursor, ReadError> {
        let mut cursor = Cursor {
            database: self.database.clone(),
            bucket: self.name.clone(),
            first_key: key.to_vec(),
            path: Vec::new(),
            last_key: None,
        };
        let mut page = match &self.root {
            Root::Page(number) => self.database.page(*number)?,
            Root::Inline(page) => page.clone(),
        };
        loop {
            let number = page.number;
            let damaged = |damage| ReadError::Damaged { page: number, damage };
            let next = page.find(key).map_err(damaged)?;
            if !page.is_branch {
                cursor.push(page, next)?;
                return Ok(cursor);
            }
            let child = page.branch(next).map_err(damaged)?.child;
            cursor.push(page, next + 1)?;
            page = self.database.page(child)?;
        }
    }
}

/// Reads a bucket entry by entry.
pub struct Cursor {
    database: Database,
    bucket: Bytes,
    first_key: Vec<u8>,
    /// The pages from the root to the present leaf, each with the element that comes next.
    path: Vec<Step>,
    last_key: Option<Vec<u8>>,
}

struct Step {
    page: Page,
    next: usize,
}

impl Cursor {
    /// The next entry; `None` at the end. The lending keeps values of any size from being copied.
    ///
    /// # Errors
    /// The file is damaged or cannot be read.
    #[expect(clippy::should_implement_trait, reason = "an iterator cannot lend its items")]
    pub fn next(&mut self) -> Result<Option<Entry<'_>>, ReadError> {
        let advanced = self.advance();
        let advanced = if is_overwritten(&advanced) { self.advance_in_newest() } else { advanced };
        let Some(index) = advanced? else { return Ok(None) };
        let element = self.element(index)?;
        if element.is_bucket {
            return Err(ReadError::Damaged { page: self.page_number(), damage: Damage::Bucket });
        }
        Ok(Some(Entry { key: element.key, value: element.value }))
    }

    fn advance_in_newest(&mut self) -> Result<Option<usize>, ReadError> {
        let next_key = match &self.last_key {
            Some(last) => [&last[..], &[0]].concat(),
            None => self.first_key.clone(),
        };
        let (index, cursor) = self.database.retry(|database| {
            let mut cursor = database.seek_again(&self.bucket, &next_key)?;
            Ok((cursor.advance()?, cursor))
        })?;
        *self = cursor;
        Ok(index)
    }

    /// Moves to the next leaf element, and returns its index in the last page of the path.
    fn advance(&mut self) -> Result<Option<usize>, ReadError> {
        loop {
            let Some(Step { page, next }) = self.path.last_mut() else { return Ok(None) };
            if *next >= page.count {
                self.path.pop();
                continue;
            }
            let index = *next;
            *next += 1;
            let damaged = |damage| ReadError::Damaged { page: page.number, damage };
            if page.is_branch {
                let child = page.branch(index).map_err(damaged)?.child;
                let child = self.database.page(child)?;
                if child.count == 0 {
                    let damage = Damage::Empty;
                    return Err(ReadError::Damaged { page: child.number, damage });
                }
                self.push(child, 0)?;
                continue;
            }
            let key = page.leaf(index).map_err(damaged)?.key;
            match &mut self.last_key {
                Some(last) if &last[..] >= key => return Err(damaged(Damage::Order)),
                Some(last) => {
                    last.clear();
                    last.extend_from_slice(key);
                }
                none => *none = Some(key.to_vec()),
            }
            return Ok(Some(index));
        }
    }

    fn element(&self, index: usize) -> Result<super::page::LeafElement<'_>, ReadError> {
        let Some(Step { page, .. }) = self.path.last() else {
            return Err(ReadError::Damaged { page: 0, damage: Damage::Element });
        };
        page.leaf(index).map_err(|damage| ReadError::Damaged { page: page.number, damage })
    }

    fn page_number(&self) -> u64 {
        self.path.last().map_or(0, |step| step.page.number)
    }

    fn push(&mut self, page: Page, next: usize) -> Result<(), ReadError> {
        if self.path.len() == DEPTH_MAX {
            return Err(ReadError::Damaged { page: page.number, damage: Damage::Depth });
        }
        self.path.push(Step { page, next });
        Ok(())
    }
}
