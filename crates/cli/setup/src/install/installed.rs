//! Checks that a member file belongs to what this machine has already.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Result, bail, ensure};

use super::Target;
use super::settings::{self, KEY_FILE, PKI, SETTINGS_FILE};
use crate::address::{self, PEER_PORT};
use crate::member_file::MemberFile;
use crate::{files, keys};

const DEFAULT_TOKEN: &str = "etcd-cluster";

/// An earlier installation of the same member.
pub(super) struct Installed {
    pub(super) data_dir: PathBuf,
    /// The text of the settings, with the new list of members.
    pub(super) settings: String,
    pub(super) has_other_list: bool,
    pub(super) warnings: String,
}

impl Installed {
    /// `None` if there is no member yet.
    pub(super) fn check(target: &Target) -> Result<Option<Installed>> {
        let Target { file, directory, .. } = target;
        let path = directory.join(SETTINGS_FILE);
        let text = files::read(&path)?;
        let values = if text.is_some() { settings::read(&path)? } else { BTreeMap::new() };
        let value = |key: &str| values.get(key).map_or("", String::as_str);

        let token = value("initial-cluster-token");
        ensure!(
            [&file.token, DEFAULT_TOKEN, ""].contains(&token),
            "{} belongs to another cluster, or to this one before a restore: to replace that \
             member, stop it and move that file and {} away",
            path.display(),
            value("data-dir"),
        );
        let warnings = check_keys(target)?;

        let Some(text) = text.filter(|_| token == file.token) else {
            let data_dirs = [Path::new(value("data-dir")), &target.data_dir];
            data_dirs.into_iter().filter(|it| it.is_absolute()).try_for_each(check_empty)?;
            return check_authorities(target, false).map(|()| None);
        };

        let (name, url) = (value("name"), value("initial-advertise-peer-urls"));
        ensure!(
            name == file.own.name && url == file.own.url(PEER_PORT),
            "this machine has the member {name} at {url}: install its own file"
        );
        check_authorities(target, true)?;

        let list = address::initial_cluster(&file.members);
        Ok(Some(Installed {
            data_dir: value("data-dir").into(),
            has_other_list: value("initial-cluster") != list,
            settings: settings::with_list(&text, &list),
            warnings,
        }))
    }
}

fn check_empty(data_dir: &Path) -> Result<()> {
    ensure!(
        files::contents(data_dir)?.is_empty(),
        "{} has the data of another member: if nobody needs it, run `systemctl stop metastore` and \
         move that directory away",
        data_dir.display()
    );
    Ok(())
}

/// Returns a warning if the cluster directory could not restore the member's next backups, or if
/// the member does not use its newest key.
fn check_keys(target: &Target) -> Result<String> {
    let path = target.directory.join(KEY_FILE);
    let Some(text) = files::read(&path)? else { return Ok(String::new()) };

    let offered = &target.file.encryption_keys;
    let has_newest = offered.lines().next().is_some_and(|key| keys::contains(&text, key));
    let remedy =
        "add its keys to data.key in the cluster directory, and repeat `metastore setup cluster`";
    match text.split_whitespace().position(|key| keys::contains(offered, key)) {
        Some(0) if has_newest => Ok(String::new()),
        Some(0) => Ok(format!(
            "Warning: the member keeps its encryption key. To use the newer one of the cluster \
             directory, add it to {}: docs/security.md#encryption\n",
            path.display()
        )),
        Some(_) => Ok(format!("Warning: {} has a newer key: {remedy}.\n", path.display())),
        None => bail!("{} has another encryption key: {remedy}", path.display()),
    }
}

/// The operator may have certificates of their own, or may have replaced the CAs.
fn check_authorities(target: &Target, must_exist: bool) -> Result<()> {
    let MemberFile { clients_ca, members_ca, .. } = &target.file;
    let without_spaces = |text: &str| text.split_whitespace().collect::<String>();

    for (name, own) in [("clients-ca.crt", clients_ca), ("members-ca.crt", members_ca)] {
        let path = target.directory.join(PKI).join(name);
        let trusts_own = |text: String| without_spaces(&text).contains(&without_spaces(own));

        ensure!(
            files::read(&path)?.map_or(!must_exist, trusts_own),
            "{} lacks the CA of this file: keep managing these certificates by hand, or add that CA",
            path.display()
        );
    }
    Ok(())
}
