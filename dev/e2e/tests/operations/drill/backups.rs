//! Checks that the newest backup restores: a member starts from it on the spare machine, and a client reads every keyspace there.

use std::process::Command;

use super::client::{Client, DEFAULT, KEYS};
use super::machines::{SPARE, STORE};
use super::run::{Drill, until};
use super::verdicts::{self, Verdict, Write, must_hold};

const SNAPSHOT: &str = "snapshot.db";

impl Drill {
    /// Waits until the newest backup has these writes. Returns the arguments that name it in a restore.
    pub(super) fn wait_for_backup(&mut self, writes: &[Write]) -> String {
        let backup = if self.setup.has_backup_store {
            let header = self.ask("the status", Client::status).header.expect("a header");
            // The time chooses the branch that was written last, even if an abandoned history has a higher revision.
            format!("{STORE} --from-cluster={:x} --time=2200-01-01T00:00:00Z", header.cluster_id)
        } else {
            self.ask("a snapshot", |client| {
                // A snapshot has only what its member has applied.
                client.read(DEFAULT, "none")?;
                self.execute(self.ctl(&[client.number], &format!("snapshot save {SNAPSHOT}")))
            });
            SNAPSHOT.to_owned()
        };
        until("a backup with all writes", || self.check_backup(&backup, writes));
        backup
    }

    pub(super) fn check_backup(&mut self, backup: &str, writes: &[Write]) -> Verdict {
        self.machines.volume(SPARE).wipe();
        let restored = self.execute(self.restore_command(backup, SPARE, &[SPARE]));
        restored.map_err(|error| format!("the backup does not restore: {error}"))?;
        self.machines.configure(SPARE, &[SPARE], "new");
        self.machines.start(&[SPARE]);
        until("a member from the backup", || {
            self.must_run(SPARE);
            self.machines.probe(SPARE, "/readyz")
        });
        let verdict = self.load.keyspaces().iter().try_for_each(|keyspace| {
            let contents = self.machines.client(SPARE).read(keyspace, KEYS)?;
            // For a moment, the newest backup may be that of a second history, which writes only to `default`.
            match verdicts::nothing_is_foreign(&contents) {
                verdict if keyspace == DEFAULT => verdict?,
                verdict => must_hold(verdict),
            }
            verdicts::nothing_is_lost(writes, &contents)
        });
        self.machines.kill(&[SPARE]);
        verdict
    }

    /// The command that restores one of the `listed` members.
    pub(super) fn restore_command(&self, arguments: &str, number: u16, listed: &[u16]) -> Command {
        let mut command = self.metastore(&format!(
            "snapshot restore {arguments} --name=m{number} --initial-advertise-peer-urls={} --initial-cluster={} {}",
            self.machines.peer_url(number),
            self.machines.initial_cluster(listed),
            self.machines.storage_flags(number),
        ));
        command.arg("--data-dir").arg(self.machines.volume(number).data_dir());
        command
    }
}
