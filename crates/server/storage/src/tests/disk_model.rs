//! A model of a disk: what files and folders contain, and what of it survives a crash.
//!
//! ```text
//! write  ─▶ page cache            process killed: the page cache survives
//! sync   ─▶ page cache ─▶ disk    power cut: the disk survives, and any sectors of unsynced writes
//! rename ─▶ names                 power cut: unsynced changes survive up to some point in their order
//! ```
//!
//! The contents of a file and its name are durable separately: after a power cut, a new file that
//! was synced is still missing if its folder was not synced. Not every file system loses it, but
//! none promises to keep it.
//!
//! Appended bytes may survive in any parts, with zeros between them. File systems that update the
//! size after the bytes (ext4 in its default mode, XFS, btrfs) keep a prefix instead; see
//! [`DiskModel::with_ordered_appends`].
//!
//! The model does nothing by itself. Tests record the [`Call`]s of a member and apply them.

#![allow(dead_code, reason = "only the tests with RocksDB use nested folders")]

use std::collections::BTreeMap;

use fastrand::Rng;

/// Bytes that are written completely or not at all. A real sector has 512 bytes. Smaller ones tear
/// records in more ways, but never the header of a segment, which has this size.
const SECTOR_BYTES: usize = 64;

/// How a sequence of calls is interrupted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Crash {
    /// The process is killed between two calls.
    Killed,
    /// The process is killed during the next call.
    KilledWithinCall,
    /// A power cut that loses everything unsynced.
    PowerCut,
    /// A power cut that keeps some of the unsynced changes.
    PartialPowerCut,
}

impl Crash {
    pub(super) const ALL: [Crash; 4] =
        [Crash::Killed, Crash::KilledWithinCall, Crash::PowerCut, Crash::PartialPowerCut];
}

/// A planted fault: syncs that return success and do nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum IgnoredSync {
    /// Of the files in the folder of this name.
    Files(&'static str),
    /// Of the folder of this name itself.
    Names(&'static str),
}

/// The number of a file or a folder, in the order of their creation.
pub(super) type Inode = usize;

pub(super) const ROOT: Inode = 0;

/// A call that changes the disk.
#[derive(Clone, Debug)]
pub(super) enum Call {
    CreateFile { folder: Inode, name: String },
    CreateFolder { folder: Inode, name: String },
    Write { file: Inode, offset: usize, bytes: Vec<u8> },
    Resize { file: Inode, bytes: usize },
    Sync { file: Inode },
    SyncNames { folder: Inode },
    Rename { folder: Inode, from: String, to: String },
    Remove { folder: Inode, name: String },
}

impl Call {
    fn kind(&self) -> &'static str {
        match self {
            Call::CreateFile { .. } => "create file",
            Call::CreateFolder { .. } => "create folder",
            Call::Write { .. } => "write",
            Call::Resize { .. } => "resize",
            Call::Sync { .. } => "sync",
            Call::SyncNames { .. } => "sync names",
            Call::Rename { .. } => "rename",
            Call::Remove { .. } => "remove",
        }
    }
}

/// Counts the calls by their kind.
pub(super) fn count_kinds(calls: &[Call]) -> BTreeMap<&'static str, usize> {
    let mut counts = BTreeMap::new();
    calls.iter().for_each(|call| *counts.entry(call.kind()).or_default() += 1);
    counts
}

#[derive(Clone, Debug)]
pub(super) struct DiskModel {
    inodes: Vec<Node>,
    /// The name of the folders whose files keep a prefix of what was appended.
    ordered_folder: Option<&'static str>,
}

#[derive(Clone, Debug)]
enum Node {
    File(File),
    Folder(Folder),
}

#[derive(Clone, Debug, Default)]
struct File {
    cached: Vec<u8>,
    durable: Vec<u8>,
    unsynced: Vec<FileChange>,
    /// A power cut keeps a prefix of the unsynced changes, not an arbitrary part.
    has_ordered_appends: bool,
}

#[derive(Clone, Debug)]
enum FileChange {
    Write { offset: usize, bytes: Vec<u8> },
    Resize(usize),
}

type Names = BTreeMap<String, Inode>;

#[derive(Clone, Debug, Default)]
struct Folder {
    names: Names,
    has_ordered_appends: bool,
    /// The names at the last sync, and after each change since then. Empty if there was no change.
    since_sync: Vec<Names>,
}

fn write(file: &mut Vec<u8>, offset: usize, bytes: &[u8]) {
    file.resize(file.len().max(offset + bytes.len()), 0);
    file[offset..offset + bytes.len()].copy_from_slice(bytes);
}

impl DiskModel {
    /// A disk with an empty root folder.
    pub(super) fn new() -> DiskModel {
        DiskModel { inodes: vec![Node::Folder(Folder::default())], ordered_folder: None }
    }

    /// After a power cut, files in folders of this name end with a prefix of what was appended.
    pub(super) fn with_ordered_appends(self, folder: &'static str) -> DiskModel {
        DiskModel { ordered_folder: Some(folder), ..self }
    }

    pub(super) fn apply(&mut self, call: &Call) {
        match call {
            Call::CreateFile { folder, name } => {
                let has_ordered_appends = self.folder_mut(*folder).has_ordered_appends;
                let file = File { has_ordered_appends, ..File::default() };
                self.create(*folder, name, Node::File(file));
            }
            Call::CreateFolder { folder, name } => {
                let has_ordered_appends = self.ordered_folder == Some(name);
                let new = Folder { has_ordered_appends, ..Folder::default() };
                self.create(*folder, name, Node::Folder(new));
            }
            Call::Write { file, offset, bytes } => {
                let file = self.file_mut(*file);
                write(&mut file.cached, *offset, bytes);
                file.unsynced.push(FileChange::Write { offset: *offset, bytes: bytes.clone() });
            }
            Call::Resize { file, bytes } => {
                let file = self.file_mut(*file);
                file.cached.resize(*bytes, 0);
                file.unsynced.push(FileChange::Resize(*bytes));
            }
            Call::Sync { file } => {
                let file = self.file_mut(*file);
                file.durable.clone_from(&file.cached);
                file.unsynced.clear();
            }
            Call::SyncNames { folder } => self.folder_mut(*folder).since_sync.clear(),
            Call::Rename { folder, from, to } => self.change_names(*folder, |names| {
                let inode = names.remove(from).expect("the renamed file exists");
                names.insert(to.clone(), inode);
            }),
            Call::Remove { folder, name } => self.change_names(*folder, |names| {
                names.remove(name).expect("the removed file exists");
            }),
        }
    }

    /// Applies the part of a call that was done when the process was killed during it.
    pub(super) fn apply_part(&mut self, call: &Call, rng: &mut Rng) {
        if let Call::Write { file, offset, bytes } = call {
            let written = SECTOR_BYTES * rng.usize(0..=bytes.len() / SECTOR_BYTES);
            let bytes = bytes[..written].to_vec();
            self.apply(&Call::Write { file: *file, offset: *offset, bytes });
        }
    }

    /// Loses all unsynced changes, or a random part of them.
    pub(super) fn cut_power(&mut self, loses_all: bool, rng: &mut Rng) {
        for inode in &mut self.inodes {
            match inode {
                Node::File(file) => file.cut_power(loses_all, rng),
                Node::Folder(folder) => folder.cut_power(loses_all, rng),
            }
        }
    }

    pub(super) fn is_folder(&self, inode: Inode) -> bool {
        matches!(self.inodes[inode], Node::Folder(_))
    }

    pub(super) fn find(&self, folder: Inode, name: &str) -> Option<Inode> {
        self.names(folder).get(name).copied()
    }

    pub(super) fn names(&self, folder: Inode) -> &BTreeMap<String, Inode> {
        match &self.inodes[folder] {
            Node::Folder(folder) => &folder.names,
            Node::File(_) => panic!("{folder} is a file"),
        }
    }

    /// What a process reads from a file, unsynced writes included.
    pub(super) fn bytes(&self, file: Inode) -> &[u8] {
        match &self.inodes[file] {
            Node::File(file) => &file.cached,
            Node::Folder(_) => panic!("{file} is a folder"),
        }
    }

    fn create(&mut self, folder: Inode, name: &str, node: Node) {
        self.inodes.push(node);
        let inode = self.inodes.len() - 1;
        self.change_names(folder, |names| {
            names.insert(name.to_owned(), inode);
        });
    }

    fn change_names(&mut self, folder: Inode, change: impl FnOnce(&mut Names)) {
        let folder = self.folder_mut(folder);
        if folder.since_sync.is_empty() {
            folder.since_sync.push(folder.names.clone());
        }
        change(&mut folder.names);
        folder.since_sync.push(folder.names.clone());
    }

    fn file_mut(&mut self, inode: Inode) -> &mut File {
        match &mut self.inodes[inode] {
            Node::File(file) => file,
            Node::Folder(_) => panic!("{inode} is a folder"),
        }
    }

    fn folder_mut(&mut self, inode: Inode) -> &mut Folder {
        match &mut self.inodes[inode] {
            Node::Folder(folder) => folder,
            Node::File(_) => panic!("{inode} is a file"),
        }
    }
}

impl File {
    fn cut_power(&mut self, loses_all: bool, rng: &mut Rng) {
        let keeps_all = !loses_all && rng.bool();
        let is_ordered = self.has_ordered_appends;
        // With ordered appends, the first lost sector ends the prefix. Its probability is low, so
        // that the prefix is often long.
        let mut has_ended = loses_all;
        let mut survives = || {
            let survives =
                keeps_all || !has_ended && if is_ordered { rng.u8(..8) > 0 } else { rng.bool() };
            has_ended |= is_ordered && !survives;
            survives
        };
        for change in self.unsynced.drain(..) {
            match change {
                FileChange::Write { offset, bytes } => {
                    let sectors = bytes.chunks(SECTOR_BYTES);
                    for (at, sector) in (offset..).step_by(SECTOR_BYTES).zip(sectors) {
                        if survives() {
                            write(&mut self.durable, at, sector);
                        }
                    }
                }
                FileChange::Resize(bytes) => {
                    if survives() {
                        self.durable.resize(bytes, 0);
                    }
                }
            }
        }
        self.cached.clone_from(&self.durable);
    }
}

impl Folder {
    fn cut_power(&mut self, loses_all: bool, rng: &mut Rng) {
        let last = self.since_sync.len().saturating_sub(1);
        let kept = if loses_all { 0 } else { rng.usize(0..=last) };
        if let Some(names) = self.since_sync.get(kept) {
            self.names = names.clone();
        }
        self.since_sync.clear();
    }
}
