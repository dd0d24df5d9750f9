//! Writes a whole file from sorted entries, from its first byte to its last.
//!
//! ```text
//! add, add, … ─▶ leaf page ─full─▶ output
//!                     └ first key, number ─▶ branch page ─full─▶ output
//!                                                 └ first key, number ─▶ …
//! ```
//!
//! A page follows its children, so only the pages that are not full are in memory. But the first page of a file names the
//! root, which is the last. Therefore the entries are added twice, and the first pass only measures; see
//! [`ImageWriter::measuring`].

use super::meta::{META_BYTES, Meta};
use super::{BRANCH, BUCKET_HEAD_BYTES, ELEMENT_BYTES, IS_BUCKET, LEAF, PAGE_HEAD_BYTES};

/// The page size that is written: that of most machines. All of them can read it.
const PAGE_BYTES: usize = 4096;

/// A leaf grows by further pages until at most 1/16 of it is empty. With one page for each leaf, values of 1 KB would
/// leave a fifth of the file empty.
const LEAF_EMPTY_PART: usize = 16;

/// The first page after the two metas.
const FIRST_PAGE: u64 = 2;

/// bbolt merges small pages with their neighbours: each page below a branch needs one.
const CHILDREN_MIN: usize = 2;

/// The most memory that is taken for output before it is written.
const OUTPUT_BYTES_RESERVED: usize = 1 << 20;

/// The measures of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Layout {
    root: u64,
    page_count: u64,
}

impl Layout {
    /// The length of the file.
    pub fn total_bytes(&self) -> u64 {
        self.page_count * PAGE_BYTES as u64
    }
}

/// A value, or only its length if the writer measures.
#[derive(Clone, Copy, Debug)]
pub enum Value<'a> {
    Bytes(&'a [u8]),
    Length(usize),
}

impl Value<'_> {
    fn length(&self) -> usize {
        match self {
            Value::Bytes(bytes) => bytes.len(),
            Value::Length(length) => *length,
        }
    }
}

/// Writes a file, see the module.
pub struct ImageWriter {
    /// `None` while it measures.
    layout: Option<Layout>,
    next_page: u64,
    output: Vec<u8>,
    /// Name and root page of the finished buckets.
    buckets: Vec<Child>,
    bucket: Option<Tree>,
}

/// An element of a branch page, or a bucket.
struct Child {
    key: Vec<u8>,
    page: u64,
}

/// A bucket that is being written.
struct Tree {
    name: Vec<u8>,
    leaf: Leaf,
    /// The children that no branch page has yet, from the lowest level on.
    levels: Vec<Vec<Child>>,
    last_key: Vec<u8>,
}

/// The leaf page that is being filled.
#[derive(Default)]
struct Leaf {
    first_key: Vec<u8>,
    entries: Vec<EntrySize>,
    /// Keys and values. Empty while the writer measures.
    data: Vec<u8>,
    data_bytes: usize,
}

struct EntrySize {
    flags: u32,
    key_bytes: usize,
    value_bytes: usize,
}

impl Leaf {
    fn page_bytes(&self) -> usize {
        PAGE_HEAD_BYTES + self.entries.len() * ELEMENT_BYTES + self.data_bytes
    }

    /// Whether the next entry belongs in a new leaf. A leaf of [`LEAF_EMPTY_PART`] pages or more never grows.
    fn is_full(&self, entry_bytes: usize) -> bool {
        let taken_bytes = self.page_bytes().next_multiple_of(PAGE_BYTES);
        let empty_bytes = taken_bytes - self.page_bytes();
        entry_bytes > empty_bytes && empty_bytes <= taken_bytes / LEAF_EMPTY_PART
    }

    /// Begins the next page in the same memory, and returns the first key of this one.
    fn clear(&mut self) -> Vec<u8> {
        self.entries.clear();
        self.data.clear();
        self.data_bytes = 0;
        std::mem::take(&mut self.first_key)
    }

    fn push(&mut self, flags: u32, key: &[u8], value: Value<'_>) {
        if self.entries.is_empty() {
            self.first_key = key.to_vec();
        }
        if let Value::Bytes(value) = value {
            self.data.extend_from_slice(key);
            self.data.extend_from_slice(value);
        }
        self.data_bytes += key.len() + value.length();
        self.entries.push(EntrySize { flags, key_bytes: key.len(), value_bytes: value.length() });
    }
}

impl ImageWriter {
    /// Measures a file: values may be given by their lengths, and nothing is written. [`ImageWriter::finish`] returns what
    /// the second pass needs.
    pub fn measuring() -> ImageWriter {
        ImageWriter {
            layout: None,
            next_page: FIRST_PAGE,
            output: Vec::new(),
            buckets: Vec::new(),
            bucket: None,
        }
    }

    /// Writes the file that was measured. It must get the same entries.
    pub fn new(layout: Layout) -> ImageWriter {
        let mut writer = ImageWriter { layout: Some(layout), ..ImageWriter::measuring() };
        let Layout { root, page_count } = layout;
        let page_bytes = u32::try_from(PAGE_BYTES).expect("a small number");
        for page in 0..FIRST_PAGE {
            let meta = Meta { page_bytes, root, page_count, transaction: page };
            writer.output.extend(meta.encode(page));
            writer.output.resize(writer.output.len() + PAGE_BYTES - META_BYTES, 0);
        }
        writer
    }

    /// The bytes that were written since the last call.
    pub fn take_output(&mut self) -> Vec<u8> {
        // The next piece is about as long, and would be copied each time that it grows.
        let next =
            Vec::with_capacity(self.output.len().min(OUTPUT_BYTES_RESERVED) + 2 * PAGE_BYTES);
        std::mem::replace(&mut self.output, next)
    }

    /// The number of bytes that [`ImageWriter::take_output`] would return.
    pub fn output_bytes(&self) -> usize {
        self.output.len()
    }

    /// Begins the next bucket. Buckets come in ascending order of their names.
    pub fn begin_bucket(&mut self, name: &[u8]) {
        self.end_bucket();
        let last = self.buckets.last().map(|bucket| &bucket.key[..]);
        assert!(last < Some(name), "bucket {name:?} after {last:?}");
        self.bucket = Some(Tree {
            name: name.to_vec(),
            leaf: Leaf::default(),
            levels: Vec::new(),
            last_key: Vec::new(),
        });
    }

    /// Adds an entry to the bucket. Keys come in ascending order, and are not empty.
    pub fn add(&mut self, key: &[u8], value: Value<'_>) {
        let is_measuring = self.layout.is_none();
        assert!(is_measuring || matches!(value, Value::Bytes(_)), "a value without its bytes");
        let mut tree = self.bucket.take().expect("a bucket was begun");
        assert!(&tree.last_key[..] < key, "key {key:?} after {:?}", tree.last_key);
        tree.last_key.clear();
        tree.last_key.extend_from_slice(key);
        self.add_to(&mut tree, 0, key, value);
        self.bucket = Some(tree);
    }

    /// Ends the file.
    ///
    /// # Panics
    /// If the entries were not those that were measured.
    pub fn finish(&mut self) -> Layout {
        self.end_bucket();
        let mut root = Tree {
            name: Vec::new(),
            leaf: Leaf::default(),
            levels: Vec::new(),
            last_key: Vec::new(),
        };
        for Child { key, page } in std::mem::take(&mut self.buckets) {
            let mut value = [0; BUCKET_HEAD_BYTES];
            value[..8].copy_from_slice(&page.to_le_bytes());
            self.add_to(&mut root, IS_BUCKET, &key, Value::Bytes(&value));
        }
        let root = self.end_tree(root);
        let finished = Layout { root, page_count: self.next_page };
        if let Some(measured) = self.layout {
            assert!(measured == finished, "measured {measured:?}, wrote {finished:?}");
        }
        finished
    }

    fn end_bucket(&mut self) {
        if let Some(mut tree) = self.bucket.take() {
            let key = std::mem::take(&mut tree.name);
            let page = self.end_tree(tree);
            self.buckets.push(Child { key, page });
        }
    }

    fn add_to(&mut self, tree: &mut Tree, flags: u32, key: &[u8], value: Value<'_>) {
        let entry_bytes = ELEMENT_BYTES + key.len() + value.length();
        if tree.leaf.is_full(entry_bytes) {
            self.end_leaf(tree);
        }
        tree.leaf.push(flags, key, value);
    }

    fn end_leaf(&mut self, tree: &mut Tree) {
        let page = self.write_leaf(&tree.leaf);
        let key = tree.leaf.clear();
        self.add_child(tree, 0, Child { key, page });
    }

    /// Adds a child to a level, and writes a branch page if there are enough for it and for a next one.
    fn add_child(&mut self, tree: &mut Tree, level: usize, child: Child) {
        if tree.levels.len() == level {
            tree.levels.push(Vec::new());
        }
        let children = &mut tree.levels[level];
        children.push(child);
        let Some(fitting) = children.len().checked_sub(CHILDREN_MIN) else { return };
        if fitting < CHILDREN_MIN || branch_bytes(&children[..=fitting]) <= PAGE_BYTES {
            return;
        }
        let rest = children.split_off(fitting);
        let full = std::mem::replace(children, rest);
        self.end_branch(tree, level, &full);
    }

    fn end_branch(&mut self, tree: &mut Tree, level: usize, children: &[Child]) {
        let page = self.write_branch(children);
        let key = children[0].key.clone();
        self.add_child(tree, level + 1, Child { key, page });
    }

    /// Writes the pages that are not full, and returns the root.
    fn end_tree(&mut self, mut tree: Tree) -> u64 {
        if !tree.leaf.entries.is_empty() || tree.levels.is_empty() {
            self.end_leaf(&mut tree);
        }
        let mut level = 0;
        loop {
            let children = std::mem::take(&mut tree.levels[level]);
            if let [root] = &children[..]
                && tree.levels.len() == level + 1
            {
                return root.page;
            }
            let is_split =
                branch_bytes(&children) > PAGE_BYTES && children.len() >= 2 * CHILDREN_MIN;
            let middle = if is_split { children.len() / 2 } else { children.len() };
            let (first, second) = children.split_at(middle);
            for part in [first, second] {
                if !part.is_empty() {
                    self.end_branch(&mut tree, level, part);
                }
            }
            level += 1;
        }
    }

    fn write_leaf(&mut self, leaf: &Leaf) -> u64 {
        let (page, mut position) = self.begin_page(LEAF, leaf.entries.len(), leaf.page_bytes());
        if self.layout.is_none() {
            return page;
        }
        for EntrySize { flags, key_bytes, value_bytes } in &leaf.entries {
            self.put_u32(*flags);
            for number in [position, *key_bytes, *value_bytes] {
                self.put_length(number);
            }
            position = position + key_bytes + value_bytes - ELEMENT_BYTES;
        }
        self.output.extend_from_slice(&leaf.data);
        self.end_page();
        page
    }

    fn write_branch(&mut self, children: &[Child]) -> u64 {
        let (page, mut position) = self.begin_page(BRANCH, children.len(), branch_bytes(children));
        if self.layout.is_none() {
            return page;
        }
        for Child { key, page } in children {
            self.put_length(position);
            self.put_length(key.len());
            self.output.extend(page.to_le_bytes());
            position = position + key.len() - ELEMENT_BYTES;
        }
        children.iter().for_each(|child| self.output.extend_from_slice(&child.key));
        self.end_page();
        page
    }

    /// Writes the head of a page. Returns its number, and the distance from its first element to the first key.
    fn begin_page(&mut self, kind: u16, count: usize, bytes: usize) -> (u64, usize) {
        let page = self.next_page;
        let pages = bytes.div_ceil(PAGE_BYTES);
        self.next_page += pages as u64;
        if self.layout.is_some() {
            self.output.extend(page.to_le_bytes());
            self.output.extend(kind.to_le_bytes());
            let count = u16::try_from(count).expect("a page has fewer elements than bytes");
            self.output.extend(count.to_le_bytes());
            self.put_length(pages - 1);
        }
        (page, count * ELEMENT_BYTES)
    }

    /// Fills the page with zeros.
    fn end_page(&mut self) {
        // What was taken before consists of whole pages.
        self.output.resize(self.output.len().next_multiple_of(PAGE_BYTES), 0);
    }

    fn put_length(&mut self, length: usize) {
        self.put_u32(u32::try_from(length).expect("an entry is smaller than 4 GiB"));
    }

    fn put_u32(&mut self, number: u32) {
        self.output.extend(number.to_le_bytes());
    }
}

fn branch_bytes(children: &[Child]) -> usize {
    let keys: usize = children.iter().map(|child| child.key.len()).sum();
    PAGE_HEAD_BYTES + children.len() * ELEMENT_BYTES + keys
}
