//! A snapshot in etcd's format, for what no other call shows: hashes of passwords, and the position of a put in its revision.

use std::collections::BTreeMap;
use std::error::Error;
use std::fs::File;
use std::path::Path;

use bytes::Bytes;
use ctl_core::failure::Failure;
use etcd_files::schema::{Database, KEY, ROLES, USERS, first_key_of};
use metastore_client::{Client, LeaseId};
use metastore_proto::{authpb, mvccpb};
use prost::Message;

use super::change::{Change, Write};

/// What to do if a snapshot cannot be read.
pub(super) const ETCD_FORMAT: &str =
    "Members of MetaStore need `--snapshot-format=etcd` during a migration.";

type ReadResult<T> = Result<T, Box<dyn Error + Send + Sync>>;

pub(super) struct Snapshot(Database);

/// What a snapshot knows about the changes after some revision.
#[derive(Default)]
pub(super) struct History {
    pub(super) compacted: i64,
    /// The keys at the revision `compacted`, unless that is not after the given one. Older puts lack their values.
    pub(super) survivors: BTreeMap<Bytes, Survivor>,
    /// The changes after both revisions.
    pub(super) later: Vec<Change>,
}

/// A put that a compaction has kept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Survivor {
    /// The number of events before it in its revision. It is a part of the hash.
    pub(super) position: u64,
    pub(super) kv: mvccpb::KeyValue,
}

pub(super) struct AuthTables {
    pub(super) revision: u64,
    pub(super) users: Vec<authpb::User>,
    pub(super) roles: Vec<authpb::Role>,
}

/// Saves a snapshot. The file has no name, so that its secrets end with the process.
pub(super) async fn download(client: &Client, directory: &Path) -> Result<File, Failure> {
    let failed = |error| {
        Failure::io(&format!("save a snapshot in {}", directory.display()), &error)
            .advise("It needs room beside --data-dir, or without that flag in TMPDIR.")
    };
    let path = directory.join(format!("metastore-migrate-{:x}", fastrand::u64(..)));
    let mut options = tokio::fs::OpenOptions::new();
    options.read(true).write(true).create_new(true).mode(0o600);
    let mut file = options.open(&path).await.map_err(failed)?;
    tokio::fs::remove_file(&path).await.map_err(failed)?;
    match client.maintenance().snapshot().await?.write_to(&mut file, |_| ()).await {
        Err(metastore_client::Error::Write(error)) => return Err(failed(error)),
        written => written?,
    }
    Ok(file.into_std().await)
}

impl Snapshot {
    pub(super) async fn download(client: &Client, directory: &Path) -> Result<Snapshot, Failure> {
        let database = Database::open(download(client, directory).await?);
        database.map(Snapshot).map_err(|error| {
            Failure::error(format!("read a snapshot: {error}")).advise(ETCD_FORMAT)
        })
    }

    pub(super) async fn history_after(self, revision: i64) -> Result<History, Failure> {
        // The leases of the target are renewed meanwhile.
        let read = tokio::task::spawn_blocking(move || self.read_history(revision)).await;
        read.expect("reading does not panic").map_err(unreadable)
    }

    pub(super) fn auth_tables(&self) -> Result<AuthTables, Failure> {
        let read = || {
            let revision = self.0.auth_revision()?.unwrap_or(0);
            Ok(AuthTables { revision, users: self.rows(USERS)?, roles: self.rows(ROLES)? })
        };
        read().map_err(unreadable)
    }

    fn read_history(&self, after: i64) -> ReadResult<History> {
        let compacted = self.0.compacted()?.unwrap_or(0);
        let mut history = History { compacted, ..History::default() };
        let first = if compacted > after { 0 } else { after + 1 };
        self.0.check_has_history()?;
        let mut rows = self.0.rows_from(KEY, &first_key_of(first))?;
        while let Some(entry) = rows.next()? {
            let change = etcd_files::schema::Change::parse(entry)?;
            let etcd_files::schema::Change { revision, position, is_deletion, .. } = change;
            let mut kv = mvccpb::KeyValue::decode(entry.value)?;
            if change.is_marker() {
                if revision > after {
                    return Err("the source was restored with a higher revision".into());
                }
            } else if revision > compacted {
                let write = if is_deletion { Write::Delete(kv.key) } else { put_of(kv) };
                match history.later.last_mut().filter(|change| change.revision == revision) {
                    Some(change) => change.writes.push(write),
                    None => history.later.push(Change { revision, writes: vec![write] }),
                }
            } else if is_deletion {
                history.survivors.remove(&kv.key);
            } else {
                if revision <= after {
                    kv.value = Bytes::new();
                }
                let position = position.into();
                history.survivors.insert(kv.key.clone(), Survivor { position, kv });
            }
        }
        Ok(history)
    }

    fn rows<M: Message + Default>(&self, bucket: &str) -> ReadResult<Vec<M>> {
        let (mut cursor, mut rows) = (self.0.rows(bucket)?, Vec::new());
        while let Some(entry) = cursor.next()? {
            rows.push(M::decode(entry.value)?);
        }
        Ok(rows)
    }
}

pub(super) fn put_of(kv: mvccpb::KeyValue) -> Write {
    let lease = (kv.lease != 0).then_some(LeaseId(kv.lease));
    Write::Put { key: kv.key, value: kv.value, lease }
}

fn unreadable(error: Box<dyn Error + Send + Sync>) -> Failure {
    let why = match error.downcast_ref() {
        Some(etcd_files::schema::Error::Read(error)) => error.to_string(),
        Some(etcd_files::schema::Error::NotEtcd) => "it has no keys".to_owned(),
        _ => error.to_string(),
    };
    super::not_a_copy(format!("read a snapshot: {why}"))
}
