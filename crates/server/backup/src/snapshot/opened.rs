//! A backup that is open.

use std::collections::BTreeMap;
use std::fs::File;
use std::sync::Arc;
use std::time::SystemTime;

use state::engine::EngineView;
use state::{ClusterId, KeyspaceId, Revision};
use storage::restore::Backup;

use super::replay::Replayed;
use crate::stopped::Copies;

const NEXT_WARNING: &str = "\nwarning: ";

/// An open backup.
pub(crate) struct Opened {
    pub(crate) backup: Backup,
    /// The same with the log, if it has more than the backup.
    pub(crate) replayed: Option<Replayed>,
    /// What the source may lack, or contain wrongly.
    pub(crate) warning: Option<String>,
    /// Keeps etcd from starting while its database is read.
    pub(crate) _lock: Option<File>,
    /// Files that were copied from S3 or from a member. They are deleted with this value.
    pub(crate) _copies: Option<Copies>,
    /// When the state was current, if the source says it.
    pub(crate) as_of: Option<SystemTime>,
    /// The same for the tenants that have backups of their own.
    pub(crate) tenant_times: BTreeMap<KeyspaceId, SystemTime>,
    /// The tenants whose data the source lacks, although the old cluster has had them.
    pub(crate) missing: Vec<String>,
    /// The newest revision of each keyspace in the old cluster, if the source says it.
    pub(crate) newest: BTreeMap<KeyspaceId, Revision>,
    /// The clusters in the store that have skipped revisions, each with the most that a keyspace of
    /// it is ahead of this backup.
    pub(crate) leads: BTreeMap<ClusterId, u64>,
    /// The names of the tenants that were left out on request, in order.
    pub(crate) skipped: Vec<String>,
}

impl Opened {
    pub(crate) fn new(backup: Backup) -> Opened {
        Opened {
            backup,
            replayed: None,
            warning: None,
            _lock: None,
            _copies: None,
            as_of: None,
            tenant_times: BTreeMap::new(),
            missing: Vec::new(),
            newest: BTreeMap::new(),
            leads: BTreeMap::new(),
            skipped: Vec::new(),
        }
    }

    /// Only scheduled backups tell the newest revisions.
    pub(crate) fn is_from_store(&self) -> bool {
        !self.newest.is_empty()
    }

    pub(crate) fn warn(&mut self, text: &str) {
        let earlier = self.warning.take().map(|earlier| earlier + NEXT_WARNING);
        self.warning = Some(earlier.unwrap_or_default() + text);
    }

    /// The end of a line that says when the state was current, if that is known.
    pub(crate) fn as_of_text(&self) -> String {
        self.as_of_time().map_or(String::new(), |time| format!(", as of {time}"))
    }

    pub(crate) fn as_of_time(&self) -> Option<String> {
        self.as_of.map(|time| humantime::format_rfc3339_seconds(time).to_string())
    }

    pub(crate) fn warnings(&self) -> Vec<&str> {
        self.warning.iter().flat_map(|text| text.split(NEXT_WARNING)).collect()
    }

    pub(crate) fn warning_lines(&self) -> String {
        self.warning.as_ref().map_or(String::new(), |text| format!("warning: {text}\n"))
    }

    /// All data of the source.
    pub(crate) fn view(&self) -> Arc<dyn EngineView> {
        let replayed = self.replayed.as_ref().map(|replayed| &replayed.view);
        Arc::clone(replayed.unwrap_or(&self.backup.view))
    }
}
