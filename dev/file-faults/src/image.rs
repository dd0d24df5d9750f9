//! A tree of files in memory, with its permissions and its hard links.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::sync::Arc;

const ZERO_PAGE: [u8; 4096] = [0; 4096];

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Image {
    /// The paths are relative. A folder precedes its entries.
    pub(crate) nodes: BTreeMap<PathBuf, Node>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Node {
    pub(crate) mode: u32,
    pub(crate) content: Content,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Content {
    Folder,
    Symlink(PathBuf),
    /// The hard links of a file share one allocation.
    File(Arc<Vec<u8>>),
}

impl Image {
    pub(crate) fn read(root: &Path) -> io::Result<Image> {
        let mut image = Image::default();
        let mut inodes = BTreeMap::<_, Content>::new();
        let mut folders = vec![PathBuf::new()];

        while let Some(folder) = folders.pop() {
            for entry in fs::read_dir(root.join(&folder))? {
                let entry = entry?;
                let path = folder.join(entry.file_name());
                let metadata = entry.metadata()?;
                let inode = (metadata.dev(), metadata.ino());

                let content = if metadata.is_dir() {
                    folders.push(path.clone());
                    Content::Folder
                } else if metadata.is_symlink() {
                    Content::Symlink(fs::read_link(entry.path())?)
                } else if let Some(content) = inodes.get(&inode) {
                    content.clone()
                } else {
                    Content::File(fs::read(entry.path())?.into())
                };

                inodes.insert(inode, content.clone());
                image.nodes.insert(path, Node { mode: metadata.mode() & 0o777, content });
            }
        }

        Ok(image)
    }

    /// Creates the tree below a root that has no files.
    pub(crate) fn write(&self, root: &Path) -> io::Result<()> {
        let mut written = BTreeMap::new();

        for (path, node) in &self.nodes {
            let path = root.join(path);
            match &node.content {
                Content::Folder => fs::create_dir_all(&path)?,
                Content::Symlink(target) => {
                    symlink(target, &path)?;
                    continue;
                }
                Content::File(bytes) => match written.insert(Arc::as_ptr(bytes), path.clone()) {
                    Some(other) => fs::hard_link(other, &path)?,
                    None => write_sparse(&path, bytes)?,
                },
            }
            fs::set_permissions(&path, Permissions::from_mode(node.mode))?;
        }

        Ok(())
    }

    pub(crate) fn get(&self, path: impl AsRef<Path>) -> Option<&Node> {
        self.nodes.get(path.as_ref())
    }

    pub(crate) fn bytes(&self, path: impl AsRef<Path>) -> Option<&Arc<Vec<u8>>> {
        match &self.get(path)?.content {
            Content::File(bytes) => Some(bytes),
            Content::Folder | Content::Symlink(_) => None,
        }
    }

    pub(crate) fn paths(&self) -> impl DoubleEndedIterator<Item = &Path> {
        self.nodes.keys().map(PathBuf::as_path)
    }

    /// The same tree without its folders.
    pub(crate) fn files(&self) -> Image {
        self.filter(|path| self.nodes[path].content != Content::Folder)
    }

    pub(crate) fn filter(&self, is_kept: impl Fn(&Path) -> bool) -> Image {
        let mut image = self.clone();
        image.nodes.retain(|path, _| is_kept(path));
        image
    }

    /// The paths that only one image has, or that differ.
    pub(crate) fn differences<'a>(&'a self, other: &'a Image) -> BTreeSet<&'a Path> {
        let mut paths: BTreeSet<_> = self.paths().chain(other.paths()).collect();
        paths.retain(|path| self.get(path) != other.get(path));
        paths
    }

    /// All names of a file or a folder, in order.
    pub(crate) fn links<'a>(&'a self, path: &'a Path) -> Vec<&'a Path> {
        let Some(bytes) = self.bytes(path) else { return vec![path] };
        let is_same = |other: &&Path| self.bytes(other).is_some_and(|it| Arc::ptr_eq(it, bytes));
        self.paths().filter(is_same).collect()
    }

    #[cfg(test)]
    pub(crate) fn with(mut self, path: &str, bytes: impl AsRef<[u8]>) -> Image {
        for folder in Path::new(path).ancestors().skip(1).filter(|it| it.parent().is_some()) {
            self.nodes.insert(folder.into(), Node { mode: 0o700, content: Content::Folder });
        }

        let content = Content::File(bytes.as_ref().to_vec().into());
        self.nodes.insert(path.into(), Node { mode: 0o600, content });
        self
    }
}

/// Most bytes of a member are the zeros of preallocated files.
fn write_sparse(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let zero_pages = bytes.rchunks(ZERO_PAGE.len()).take_while(|page| *page == ZERO_PAGE).count();

    let mut file = File::create_new(path)?;
    file.write_all(&bytes[..bytes.len() - zero_pages * ZERO_PAGE.len()])?;
    file.set_len(bytes.len() as u64)
}

#[test]
fn a_copy_keeps_bytes_and_hard_links() -> io::Result<()> {
    let mut image = Image::default().with("a/file", [[1; 5000], [0; 5000]].concat());
    image.nodes.insert("link".into(), image.nodes[Path::new("a/file")].clone());
    let root = tempfile::tempdir()?;

    image.write(root.path())?;
    let copy = Image::read(root.path())?;

    assert_eq!(copy, image);
    assert_eq!(copy.links(Path::new("link")).len(), 2);
    Ok(())
}
