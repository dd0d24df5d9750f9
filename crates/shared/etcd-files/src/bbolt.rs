//! Reads and writes files of bbolt, the embedded database in which etcd keeps its data.
//!
//! ```text
//! file     meta  meta  page  page  page …      pages of one size; the meta page with the newer transaction counts
//! root     "auth" ─▶ page 7     "key" ─▶ page 90     …        the buckets, a tree by their names
//! bucket   branch ─▶ branch ─▶ leaf: key, value; key, value; …
//! ```
//!
//! ```
//! use etcd_files::bbolt::{Database, ImageWriter, Value};
//!
//! // The first page names the last one, so the same entries are added twice: to measure, and to write.
//! let mut measured = ImageWriter::measuring();
//! measured.begin_bucket(b"fruits");
//! measured.add(b"apple", Value::Length(3));
//! let mut writer = ImageWriter::new(measured.finish());
//! writer.begin_bucket(b"fruits");
//! writer.add(b"apple", Value::Bytes(b"red"));
//! let mut file = writer.take_output();
//! writer.finish();
//! file.extend(writer.take_output());
//!
//! let database = Database::open(file)?;
//! let mut fruits = database.bucket(b"fruits")?.unwrap().first()?;
//! assert_eq!(fruits.next()?.unwrap().value, b"red");
//! assert!(fruits.next()?.is_none());
//! # Ok::<(), etcd_files::bbolt::ReadError>(())
//! ```
//!
//! Reading needs one page of each level in memory, writing one leaf page and the branch pages that are not full. A
//! file is never changed: there are no transactions. Damaged files lead to errors that name the page.
//!
//! The crates that port bbolt as a whole map the file into memory and panic on damaged pages.

mod meta;
mod page;
mod reader;
mod writer;

pub use page::Damage;
pub use reader::{Bucket, Cursor, Database, Entry, Live, ReadAt, ReadError};
pub use writer::{ImageWriter, Layout, Value};

/// The bytes before the elements of a page: its number, kind, count of elements, and count of overflow pages.
const PAGE_HEAD_BYTES: usize = 16;

/// The bytes of an element, which says where its key and value are.
const ELEMENT_BYTES: usize = 16;

/// The root page and the sequence of a bucket: the value of its entry in the root.
const BUCKET_HEAD_BYTES: usize = 16;

const BRANCH: u16 = 0x01;
const LEAF: u16 = 0x02;
const META: u16 = 0x04;

/// Marks the leaf element of a bucket.
const IS_BUCKET: u32 = 0x01;
