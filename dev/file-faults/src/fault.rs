//! Lists the faults of a tree of files, applies them, and takes them back.

use std::fmt;
use std::path::{Path, PathBuf};

use crate::image::{Content, Image};
use crate::paths::{LOG, WAL_DIR, is_segment};
use crate::segment::written_bytes;

const BLOCK_BYTES: usize = 4096;
/// `bad_blocks.c` fails each read that reaches these bytes.
pub(crate) const BAD_BLOCK: &[u8] = b"<BAD BLOCK>";

/// The files of a member at three times.
#[derive(Debug, Default)]
pub(crate) struct Versions {
    pub(crate) current: Image,
    /// The files during the last run, before its last writes.
    pub(crate) recent: Image,
    /// The files during an earlier run, before the last snapshot.
    pub(crate) old: Image,
}

#[derive(Debug)]
pub(crate) struct Fault {
    pub(crate) path: PathBuf,
    pub(crate) kind: Kind,
    label: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Deleted,
    Emptied,
    /// A file loses the second half of its written bytes, and a folder that of its entries.
    Halved,
    /// Two bytes change in a file, or in every file of a folder.
    Start,
    Middle,
    End,
    /// The last block that a log file has written reads as zeros.
    LastBlock,
    /// A read of the middle of a file fails with `EIO`.
    BadBlock,
    /// It is replaced by its self in [`Versions::recent`].
    Recent,
    /// It is replaced by its self in [`Versions::old`].
    Old,
    Unreadable,
    Unwritable,
}

const KINDS: [Kind; 12] = [
    Kind::Deleted,
    Kind::Emptied,
    Kind::Halved,
    Kind::Start,
    Kind::Middle,
    Kind::End,
    Kind::LastBlock,
    Kind::BadBlock,
    Kind::Recent,
    Kind::Old,
    Kind::Unreadable,
    Kind::Unwritable,
];

/// All faults, except those that change nothing or have the same result as another.
pub(crate) fn list(versions: &Versions) -> Vec<Fault> {
    let mut faults = Vec::new();
    let mut results = vec![versions.current.clone()];

    // In this order, a file precedes its folder, and a log file its hard link in the log's copy.
    for path in versions.current.paths().rev() {
        let label = label(&versions.current, path);

        for kind in KINDS {
            let fault = Fault::new(path, kind, &label);
            let result = fault.apply(versions);
            let is_same = |other: &Image| other.get(path) == result.get(path) && *other == result;

            if !results.iter().any(is_same) {
                results.push(result);
                faults.push(fault);
            }
        }
    }

    faults
}

/// A name that is the same in every preparation: `N.wal~0` is the newest log file.
fn label(image: &Image, path: &Path) -> String {
    let pattern = without_numbers(path);
    let is_newer = |other: &&Path| *other > path && without_numbers(other) == pattern;
    let label = pattern.replace(&format!("{WAL_DIR}/"), &format!("{LOG}/"));

    if Path::new(&pattern) == path {
        return label;
    }
    format!("{label}~{}", image.paths().filter(is_newer).count())
}

fn without_numbers(path: &Path) -> String {
    let mut pattern = String::new();
    let mut is_in_number = false;

    for letter in path.to_string_lossy().chars() {
        if !(is_in_number && letter.is_ascii_hexdigit()) {
            is_in_number = letter.is_ascii_digit();
            pattern.push(if is_in_number { 'N' } else { letter });
        }
    }

    pattern
}

impl Fault {
    pub(crate) fn new(path: impl Into<PathBuf>, kind: Kind, label: &str) -> Fault {
        Fault { path: path.into(), kind, label: label.to_owned() }
    }

    pub(crate) fn is_of_permissions(&self) -> bool {
        matches!(self.kind, Kind::Unreadable | Kind::Unwritable)
    }

    pub(crate) fn apply(&self, versions: &Versions) -> Image {
        let current = &versions.current;

        match (self.kind, &current.nodes[&self.path].content) {
            (Kind::Deleted, _) => current.filter(|path| !path.starts_with(&self.path)),
            (Kind::Recent, _) => self.replace(current, &versions.recent),
            (Kind::Old, _) => self.replace(current, &versions.old),
            (_, Content::Symlink(_)) => current.clone(),
            (Kind::LastBlock, _) if !is_segment(&self.path) => current.clone(),
            (Kind::BadBlock, Content::Folder) => current.clone(),
            (Kind::Unreadable, _) => self.restrict(current, 0o200),
            (Kind::Unwritable, _) => self.restrict(current, 0o500),
            (Kind::Emptied | Kind::Halved, Content::Folder) => self.remove_entries(current),
            _ => self.change_files(current),
        }
    }

    fn replace(&self, current: &Image, earlier: &Image) -> Image {
        let mut image = current.filter(|path| !path.starts_with(&self.path));
        image.nodes.extend(earlier.filter(|path| path.starts_with(&self.path)).nodes);
        image
    }

    fn restrict(&self, current: &Image, mask: u32) -> Image {
        let mut image = current.clone();
        for link in current.links(&self.path) {
            image.nodes.entry(link.into()).and_modify(|node| node.mode &= mask);
        }
        image
    }

    fn remove_entries(&self, current: &Image) -> Image {
        let entries: Vec<_> =
            current.paths().filter(|it| it.parent() == Some(&self.path)).collect();
        let kept_count = if self.kind == Kind::Halved { entries.len() / 2 } else { 0 };

        current.filter(|path| !entries[kept_count..].iter().any(|entry| path.starts_with(entry)))
    }

    fn change_files(&self, current: &Image) -> Image {
        let mut image = current.clone();

        for path in current.paths().filter(|path| path.starts_with(&self.path)) {
            let Some(bytes) = current.bytes(path) else { continue };
            let content = Content::File(self.change_bytes(bytes).into());

            for link in current.links(path) {
                image.nodes.entry(link.into()).and_modify(|node| node.content = content.clone());
            }
        }

        image
    }

    fn change_bytes(&self, bytes: &[u8]) -> Vec<u8> {
        let length = written_bytes(bytes);
        let offset = match self.kind {
            Kind::Emptied => return Vec::new(),
            Kind::Halved => return bytes[..length / 2].to_vec(),
            Kind::LastBlock => {
                let zeros = &[0; BLOCK_BYTES][..length.min(BLOCK_BYTES)];
                return overwrite(bytes, length - zeros.len(), zeros);
            }
            Kind::BadBlock => {
                return overwrite(bytes, length.saturating_sub(BAD_BLOCK.len()) / 2, BAD_BLOCK);
            }
            Kind::Middle => length / 2,
            Kind::End => length.saturating_sub(2),
            _ => 0,
        };

        let mut bytes = bytes.to_vec();
        bytes[offset..].iter_mut().take(2).for_each(|byte| *byte ^= 0x15);
        bytes
    }

    /// Undoes the fault in the files that a member has left, and keeps its other changes.
    pub(crate) fn put_back(&self, versions: &Versions, mut left: Image) -> Image {
        let damaged = self.apply(versions);

        for path in versions.current.differences(&damaged) {
            let Some(node) = versions.current.get(path) else {
                left.nodes.retain(|other, _| !other.starts_with(path));
                continue;
            };

            if self.is_of_permissions() {
                left.nodes.entry(path.into()).and_modify(|it| it.mode = node.mode);
            } else {
                left.nodes.extend(versions.current.filter(|it| path.starts_with(it)).nodes);
            }
        }

        left
    }
}

/// A file that is too short stays as it is.
fn overwrite(bytes: &[u8], offset: usize, new: &[u8]) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    if let Some(old) = bytes.get_mut(offset..offset + new.len()) {
        old.copy_from_slice(new);
    }
    bytes
}

impl fmt::Display for Fault {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}:{}", self.label, format!("{:?}", self.kind).to_lowercase())
    }
}

#[test]
fn an_unknown_file_gets_every_fault_and_each_can_be_taken_back() {
    let image = |text| Image::default().with("data/01f.new", text).with("data/LOCK", "");
    let versions =
        Versions { current: image("the present"), recent: image("recent"), old: image("old") };

    let faults = list(&versions);

    let count = |label| faults.iter().filter(|fault| fault.label == label).count();
    assert_eq!(count("data/N.new~0"), KINDS.len() - 1, "only a log has a last block");
    assert_eq!(count("data/LOCK"), 3);
    for fault in faults {
        assert_eq!(fault.put_back(&versions, fault.apply(&versions)), versions.current, "{fault}");
    }
}
