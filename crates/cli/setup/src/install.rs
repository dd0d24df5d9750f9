//! `setup install`: turns a member file into the files of a member, and starts its service.
//!
//! ```text
//! check what is there ─▶ try the files in a staging directory ─▶ restore ─▶ write ─▶ start
//! ```
//!
//! Nothing changes before the step "write". A later installation changes only the certificates, the
//! revocation list and `initial-cluster`, and adds `require-auth`, so the operator's edits stay.

mod installed;
mod owner;
pub(crate) mod revocations;
mod settings;

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use clap::Args;

use crate::address;
use crate::files::{self, quoted};
use crate::member_file::MemberFile;
use crate::{keys, program};
use installed::Installed;
use owner::Owner;
use settings::{KEY_FILE, PKI, SETTINGS_FILE};

const SYSTEM_DIRECTORY: &str = "/etc/metastore";
const SYSTEM_DATA_DIR: &str = "/var/lib/metastore/data";
/// The only entry of a restored data directory.
const DATA: &str = "member";
/// The service cannot write below these.
const HIDDEN: [&str; 6] = ["/etc", "/home", "/root", "/tmp", "/usr", "/var/tmp"];
const SERVICE: &str = "metastore.service";

/// More than a cluster is likely to have written since its last backup. Clients that have seen
/// those revisions then list their keys again.
const BUMPED_REVISIONS: u64 = 1_000_000_000;

/// Installs a member file on this machine, and starts the service.
#[derive(Args, Debug)]
pub(crate) struct Install {
    /// The member file, or - for standard input.
    file: PathBuf,
    /// Restore this backup or store first, unless the member has data.
    #[arg(long, value_name = "BACKUP")]
    from: Option<OsString>,
    /// Write the settings and the data here instead of to /etc/metastore and /var/lib/metastore.
    #[arg(long, requires = "no_start")]
    directory: Option<PathBuf>,
    /// The user who runs the member, as a name or UID:GID [default: metastore, or you with
    /// --directory]
    #[arg(long, value_name = "USER")]
    owner: Option<String>,
    /// Do not start the service.
    #[arg(long)]
    no_start: bool,
    /// Flags for `snapshot restore`, such as --time.
    #[arg(last = true, value_name = "RESTORE_FLAGS", requires = "from")]
    restore_flags: Vec<OsString>,
}

/// A member file, and where its parts go.
struct Target {
    file: MemberFile,
    directory: PathBuf,
    data_dir: PathBuf,
    listen_host: String,
    owner: Owner,
}

impl Install {
    pub(crate) fn run(&self) -> Result<String> {
        let mut target = self.target()?;
        let is_new_directory = !target.directory.exists();
        files::create_directory(&target.directory, 0o755)?;
        let _lock = files::lock(&target.directory)?;

        let installed = Installed::check(&target)?;
        if let Some(installed) = &installed {
            target.data_dir.clone_from(&installed.data_dir);
            if self.owner.is_none() {
                target.owner.keep(&target.data_dir, &target.directory.join(SETTINGS_FILE));
            }
        }
        target.keep_installed(installed.is_some())?;
        let is_new_data_dir = !target.data_dir.exists();

        let staged = target.directory.join(".setup");
        let restored = target.data_dir.join(".setup");
        let prepared = self.prepare(&target, installed.as_ref(), &staged, &restored);
        files::remove(&staged)?;
        if prepared.is_err() {
            files::remove(&restored)?;
            // Another command may have begun to use them.
            let _ = is_new_data_dir.then(|| std::fs::remove_dir(&target.data_dir));
            let _ = is_new_directory.then(|| std::fs::remove_dir(&target.directory));
        }
        let restore_report = prepared?;

        let mut text = target.write(installed.as_ref())?;
        if let Some(report) = restore_report {
            // The data directory may be a mount point, which no rename can replace.
            let moved = files::rename(&restored.join(DATA), &target.data_dir.join(DATA));
            moved.and_then(|()| files::remove(&restored)).context("move the restored data")?;
            target.owner.create_directory(&target.data_dir)?;
            text +=
                &report.replace(&*restored.to_string_lossy(), &target.data_dir.to_string_lossy());
        } else if self.from.is_some() {
            text += &format!("Restored nothing, because {} has data.\n", target.data_dir.display());
        }

        let has_new_list = installed.is_some_and(|it| it.has_other_list);
        Ok(text + &self.start(&target, has_new_list)?)
    }

    fn target(&self) -> Result<Target> {
        let file = MemberFile::read(&self.file)?;
        let listen_host = file.own.listen_host()?;
        ensure!(
            self.directory.is_some() || rustix::process::geteuid().is_root(),
            "only root can write to {SYSTEM_DIRECTORY}: use sudo, or --directory with --no-start"
        );
        ensure!(
            self.no_start || Path::new("/run/systemd/system").is_dir(),
            "this machine does not run systemd: add --no-start, and --directory unless the package \
             is installed"
        );

        let directory = self.directory.as_ref().map(std::path::absolute).transpose()?;
        let owner = self.owner.as_deref().or(directory.is_none().then_some("metastore"));
        Ok(Target {
            owner: Owner::find(owner)?,
            data_dir: directory.as_ref().map_or(SYSTEM_DATA_DIR.into(), |it| it.join("data")),
            directory: directory.unwrap_or(SYSTEM_DIRECTORY.into()),
            listen_host,
            file,
        })
    }

    /// Does all that may fail by a mistake. Returns what a restore has said.
    fn prepare(
        &self,
        target: &Target,
        installed: Option<&Installed>,
        staged: &Path,
        restored: &Path,
    ) -> Result<Option<String>> {
        files::remove(staged)?;
        files::create_directory(staged, 0o755)?;
        target.write_pki(staged, None)?;
        target.write_file(&staged.join(KEY_FILE), &target.file.encryption_keys)?;
        target.write_file(&staged.join(SETTINGS_FILE), &settings::new(target, staged)?)?;
        target.check_settings(staged)?;

        let has_data = !files::contents(&target.data_dir)?.is_empty();
        ensure!(
            has_data || self.from.is_some() || !target.file.needs_backup,
            "this file is for a restore: add --from, or if the restored cluster serves already, run \
             `metastore setup client` and take the new file"
        );
        if installed.is_none() {
            self.check_store(target)?;
        }

        let Some(from) = self.from.as_ref().filter(|_| !has_data) else { return Ok(None) };
        target.owner.create_directory(&target.data_dir)?;
        files::remove(restored)?;

        let MemberFile { own, members, token, .. } = &target.file;
        let token_file = staged.join("token");
        files::write(&token_file, token)?;

        let key_folder = if installed.is_some() { &target.directory } else { staged };
        let mut command = program::metastore(["snapshot", "restore"])?;
        command.arg(from).arg("--data-dir").arg(restored);
        command.arg("--encryption-key-file").arg(key_folder.join(KEY_FILE));
        command.args(["--name", &own.name, "--initial-cluster-token-file"]).arg(token_file);
        command.args(["--initial-cluster", &address::initial_cluster(members)]);
        command.args(["--initial-advertise-peer-urls", &own.url(address::PEER_PORT)]);

        // An earlier restore may have had the same backup, and clients have seen its revisions.
        let bump = target.file.restores_count.max(1).saturating_mul(BUMPED_REVISIONS);
        command.args(["--bump-revision", &bump.to_string(), "--mark-compacted"]);

        let report = program::run(command.args(&self.restore_flags), "").context("restore")?;
        target.owner.take_tree(restored)?;
        Ok(Some(report))
    }

    /// A member cannot start without its directory for backups.
    fn check_store(&self, target: &Target) -> Result<()> {
        let store = Path::new(&target.file.backup_store);
        if !store.is_absolute() {
            return Ok(());
        }

        let is_hidden = self.directory.is_none() && HIDDEN.iter().any(|it| store.starts_with(it));
        let missing: Vec<_> = store.ancestors().take_while(|it| !it.exists()).collect();
        let is_usable = !is_hidden
            && target.owner.create_directory(store).is_ok()
            && target.owner.can_write(store);

        // It is created again with the other files, so that a failed restore leaves nothing.
        missing.into_iter().for_each(|created| drop(std::fs::remove_dir(created)));
        ensure!(
            is_usable,
            "the member could not write its backups to {}: repeat `metastore setup cluster` with \
             another --backup-store",
            store.display()
        );
        Ok(())
    }

    fn start(&self, target: &Target, has_new_list: bool) -> Result<String> {
        if self.no_start {
            let settings = quoted(target.directory.join(SETTINGS_FILE));
            return Ok(format!(
                "Next, start the member unless it runs:\n  metastore --config-file {settings}\n"
            ));
        }

        let systemctl =
            |words: &[&str]| program::run(Command::new("systemctl").args(words).arg(SERVICE), "");
        // A founder that still waits for the former list would wait for ever.
        if has_new_list && systemctl(&["is-active", "--quiet"]).is_err() {
            systemctl(&["restart", "--no-block"]).context("restart the service")?;
        }
        systemctl(&["enable", "--now", "--no-block"]).context("start the service")?;

        Ok("The service runs. A new cluster serves once all its members are installed:\n  \
            metastorectl endpoint health\n"
            .to_owned())
    }
}

impl Target {
    /// Adds the revocations and keys of this machine to those of the member file.
    fn keep_installed(&mut self, has_member: bool) -> Result<()> {
        let of_other_authorities = revocations::check(self)?;
        if has_member {
            self.file.revoked += &of_other_authorities;
            return Ok(());
        }

        // Only a first installation writes the keys. Lists of other CAs are then left over.
        let installed_keys = files::read(&self.directory.join(KEY_FILE))?.unwrap_or_default();
        self.file.encryption_keys = keys::merge(&self.file.encryption_keys, &installed_keys);
        Ok(())
    }

    /// The settings come last, because they show that the other files belong to this cluster.
    fn write(&self, installed: Option<&Installed>) -> Result<String> {
        let Target { file, directory, .. } = self;
        let settings_file = directory.join(SETTINGS_FILE);
        self.write_pki(directory, installed)?;

        let Some(installed) = installed else {
            self.write_file(&directory.join(KEY_FILE), &file.encryption_keys)?;
            self.owner.create_directory(&self.data_dir)?;
            let store = Some(Path::new(&file.backup_store)).filter(|it| it.is_absolute());
            store.map(|store| self.owner.create_directory(store)).transpose()?;

            let note = settings::keep_former(self)?;
            self.write_file(&settings_file, &settings::new(self, directory)?)?;
            return Ok(self.first_report() + &note);
        };

        if installed.has_other_list {
            self.write_file(&settings_file, &installed.settings)?;
        }
        let note = settings::require_auth(self)?;

        Ok(format!(
            "Updated the certificates, the revocation list and `initial-cluster` of {} in {}. The \
             member needs no restart for them.\n{note}{}",
            file.own.name,
            directory.display(),
            installed.warnings
        ))
    }

    fn first_report(&self) -> String {
        let MemberFile { own, backup_store, .. } = &self.file;
        let advice = match Path::new(backup_store).is_absolute() {
            true => "Copy them to another machine regularly: they are lost with this disk.",
            false => "The service reads its AWS_ variables from /etc/metastore/environment.",
        };
        format!(
            "Installed {} in {}. Its secrets are {KEY_FILE} and the keys in {PKI}.\n\
             Its backups go to {backup_store}. {advice}\n",
            own.name,
            self.directory.display(),
        )
    }

    fn write_pki(&self, directory: &Path, installed: Option<&Installed>) -> Result<()> {
        let MemberFile { clients_ca, members_ca, server, peer, .. } = &self.file;
        let pki = directory.join(PKI);
        files::create_directory(&pki, 0o755)?;

        // The list comes first, because it has the generation of the other files.
        let revoked = revocations::with_generation(&self.file);
        self.write_file(&pki.join(settings::REVOKED_FILE), &revoked)?;
        if installed.is_none() {
            self.write_file(&pki.join("clients-ca.crt"), clients_ca)?;
            self.write_file(&pki.join("members-ca.crt"), members_ca)?;
        }
        for (name, identity) in [("server", server), ("peer", peer)] {
            self.write_file(&pki.join(format!("{name}.key")), &identity.key)?;
            self.write_file(&pki.join(format!("{name}.crt")), &identity.certificate)?;
        }
        Ok(())
    }

    fn write_file(&self, path: &Path, text: &str) -> Result<()> {
        files::write_for(path, text, self.owner.group())
    }

    fn check_settings(&self, directory: &Path) -> Result<()> {
        let mut command = program::metastore(["config", "check", "--config-file"])?;
        self.owner.run_as(command.arg(directory.join(SETTINGS_FILE)));
        program::run(&mut command, "")
            .map(drop)
            .context("the member could not start with these files")
    }
}
