//! Checks the bytes of a backup after they were stored, without keeping them.

use aws_lc_rs::digest::{self, SHA256};
use bytes::Bytes;
use etcd_files::digest::DIGEST_BYTES;
use state::Revision;
use state::checkpoint::{CheckpointError, CheckpointReader};
use state::engine::{EngineBatch, Write};
use state::mvcc::record::Record;
use state::schema::{Table, meta};

use super::heading::{HEADING_BYTES, Heading, KeyError};
use super::origin::Origin;
use crate::encryption::{MasterKeys, NotAuthentic, SealedPieces, content_bytes};

/// The reader of a checkpoint takes pieces of this size without using much memory.
const PIECE_BYTES: usize = 128 << 10;

pub struct BackupCheck {
    total_bytes: u64,
    master: Option<MasterKeys>,
    stored: Stored,
    content: ContentCheck,
}

/// What the bytes are that arrive next.
enum Stored {
    /// The first ones, until they are as long as a heading.
    Begin(Vec<u8>),
    Plain,
    Encrypted(SealedPieces),
}

/// What a whole backup says about its history.
#[derive(Clone, Debug, Default)]
pub struct Checked {
    pub revision: Revision,
    /// Its newest change; `None` if it has none.
    pub newest: Option<Record>,
    pub origin: Option<Origin>,
}

/// The stored bytes are not a whole backup.
#[derive(Debug, thiserror::Error)]
pub enum BadBackup {
    #[error(transparent)]
    Content(#[from] CheckpointError),
    #[error("its SHA-256 is wrong")]
    Digest,
    #[error(transparent)]
    Changed(#[from] NotAuthentic),
    /// It may well be whole.
    #[error("it {0}")]
    Key(#[from] KeyError),
}

impl BackupCheck {
    /// Prepares for a backup of this length, which one of these keys decrypts if it is encrypted.
    pub fn new(total_bytes: u64, master: Option<&MasterKeys>) -> BackupCheck {
        let (stored, content) = (Stored::Begin(Vec::new()), ContentCheck::new(total_bytes));
        BackupCheck { total_bytes, master: master.cloned(), stored, content }
    }

    /// Lets [`BackupCheck::finish`] return the newest change of this key, instead of any key.
    pub fn look_for(&mut self, key: &[u8]) {
        self.content.key = Some(key.to_vec());
    }

    /// Takes the next bytes.
    ///
    /// # Errors
    /// They are damaged, or encrypted with another key.
    pub fn push(&mut self, bytes: &[u8]) -> Result<(), BadBackup> {
        match &mut self.stored {
            Stored::Begin(begin) => {
                begin.extend_from_slice(bytes);
                if begin.len() < HEADING_BYTES {
                    return Ok(());
                }
                let begin = std::mem::take(begin);
                let rest = self.read_heading(&begin)?;
                self.push(rest)
            }
            Stored::Plain => self.content.push(bytes),
            Stored::Encrypted(pieces) => self.content.push(&pieces.push(bytes)?),
        }
    }

    /// Returns the bytes after the heading, if there is one.
    fn read_heading<'a>(&mut self, begin: &'a [u8]) -> Result<&'a [u8], KeyError> {
        let Some(heading) = Heading::read(begin)? else {
            self.stored = Stored::Plain;
            return Ok(begin);
        };
        let keys = heading.open(self.master.as_ref())?;
        self.stored = Stored::Encrypted(SealedPieces::new(keys));
        let encrypted_bytes = self.total_bytes.saturating_sub(HEADING_BYTES as u64);
        let key = self.content.key.take();
        self.content = ContentCheck { key, ..ContentCheck::new(content_bytes(encrypted_bytes)) };
        Ok(&begin[HEADING_BYTES..])
    }

    /// Ends the check.
    ///
    /// # Errors
    /// Something is missing, or the SHA-256 is wrong.
    pub fn finish(mut self) -> Result<Checked, BadBackup> {
        if let Stored::Encrypted(pieces) = self.stored {
            self.content.push(&pieces.finish()?)?;
        }
        self.content.finish()
    }
}

/// Checks a checkpoint and its SHA-256.
struct ContentCheck {
    reader: CheckpointReader,
    sum: digest::Context,
    /// Bytes of the checkpoint that have not arrived yet.
    unread_bytes: u64,
    digest: Vec<u8>,
    /// The key whose changes count for `newest`; `None` for all.
    key: Option<Vec<u8>>,
    newest: Option<Record>,
    applied_row: Bytes,
    terms_row: Bytes,
}

impl ContentCheck {
    fn new(total_bytes: u64) -> ContentCheck {
        ContentCheck {
            reader: CheckpointReader::new(),
            sum: digest::Context::new(&SHA256),
            unread_bytes: total_bytes.saturating_sub(DIGEST_BYTES as u64),
            digest: Vec::new(),
            key: None,
            newest: None,
            applied_row: Bytes::new(),
            terms_row: Bytes::new(),
        }
    }

    fn push(&mut self, bytes: &[u8]) -> Result<(), BadBackup> {
        let content = usize::try_from(self.unread_bytes).unwrap_or(usize::MAX).min(bytes.len());
        let (content, digest) = bytes.split_at(content);
        self.unread_bytes -= content.len() as u64;
        self.sum.update(content);
        for piece in content.chunks(PIECE_BYTES) {
            let mut batch = EngineBatch::default();
            self.reader.push(piece, &mut batch)?;
            self.note(batch);
        }
        if self.digest.len() + digest.len() > DIGEST_BYTES {
            return Err(BadBackup::Digest);
        }
        self.digest.extend_from_slice(digest);
        Ok(())
    }

    fn note(&mut self, batch: EngineBatch) {
        for write in batch.writes {
            match write {
                Write::Append(record)
                    if self.key.as_ref().is_none_or(|key| key == record.key()) =>
                {
                    self.newest = Some(record)
                }
                Write::Put(Table::Meta, key, row) if key == meta::APPLIED => self.applied_row = row,
                Write::Put(Table::Meta, key, row) if key == meta::TERMS => self.terms_row = row,
                _ => {}
            }
        }
    }

    fn finish(mut self) -> Result<Checked, BadBackup> {
        let mut last = EngineBatch::default();
        let header = std::mem::take(&mut self.reader).finish(&mut last)?.header;
        self.note(last);
        if self.sum.finish().as_ref() != self.digest.as_slice() {
            return Err(BadBackup::Digest);
        }
        Ok(Checked {
            revision: header.revision,
            newest: self.newest,
            origin: Origin::from_rows(&self.applied_row, &self.terms_row),
        })
    }
}
