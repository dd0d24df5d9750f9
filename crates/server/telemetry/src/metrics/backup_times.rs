//! When the backups of each keyspace were last current. It is not in the registry, because tenants must not learn of each other.

use parking_lot::Mutex;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupTime {
    pub keyspace: String,
    /// Since 1970.
    pub seconds: u64,
}

/// The most overdue keyspace is the first. It is empty unless this member writes the backups.
#[derive(Default)]
pub struct BackupTimes(Mutex<Vec<BackupTime>>);

impl BackupTimes {
    pub fn set(&self, times: Vec<BackupTime>) {
        *self.0.lock() = times;
    }

    pub fn most_overdue(&self, count: usize) -> Vec<BackupTime> {
        self.0.lock().iter().take(count).cloned().collect()
    }

    pub fn of(&self, keyspace: &str) -> Option<BackupTime> {
        self.0.lock().iter().find(|time| time.keyspace == keyspace).cloned()
    }
}
