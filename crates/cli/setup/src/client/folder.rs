//! The folder of a client. It appears whole, with one rename.

use std::path::Path;

use anyhow::{Context as _, Result};

use crate::address;
use crate::authority::{Identity, Subject};
use crate::directory::{CLIENTS, Directory, ROOT};
use crate::files::{self, quoted};

pub(crate) const VARIABLES: &str = "env";
pub(crate) const PASSWORD: &str = "password";

const AUTHORITY: &str = "ca.crt";
const CERTIFICATE: &str = "client.crt";
const KEY: &str = "client.key";
const STAGED: &str = ".setup";

/// Removes the folders with revoked certificates, creates root's if it is missing, and gives all
/// the present endpoints.
pub(crate) fn write_all(directory: &mut Directory) -> Result<()> {
    remove_revoked(directory)?;
    if !directory.client_folder(ROOT).exists() {
        create(directory, ROOT, None)?;
    }

    for name in directory.state.ledger.client_names() {
        let folder = directory.client_folder(name);
        if folder.exists() {
            write_variables(directory, &folder, name)?;
        }
    }
    Ok(())
}

/// Copying a cluster directory over an older copy leaves such folders.
pub(crate) fn remove_revoked(directory: &Directory) -> Result<()> {
    for name in directory.state.ledger.client_names() {
        let folder = directory.client_folder(name);
        if certificate(&folder).is_some_and(|it| directory.state.is_revoked(&it)) {
            remove(directory, name)?;
        }
    }
    Ok(())
}

/// It disappears with one rename, because half a folder would count as a whole one.
pub(crate) fn remove(directory: &Directory, name: &str) -> Result<()> {
    let folder = directory.client_folder(name);
    let staged = folder.with_file_name(STAGED);

    files::remove(&staged)?;
    if folder.exists() {
        files::rename(&folder, &staged).with_context(|| format!("remove {}", folder.display()))?;
    }
    Ok(files::remove(&staged)?)
}

/// Copies the folders that only `source` has, which is another copy of the cluster directory.
pub(crate) fn copy_missing(directory: &Directory, source: &Path) -> Result<()> {
    for name in directory.state.ledger.client_names() {
        let from = source.join(CLIENTS).join(name);
        let (Some(certificate), Some(key)) = (certificate(&from), files::read(&from.join(KEY))?)
        else {
            continue;
        };
        if directory.client_folder(name).exists() || directory.state.is_revoked(&certificate) {
            continue;
        }

        let password = files::read(&from.join(PASSWORD))?;
        write(directory, name, &Identity { certificate, key }, password.as_deref().map(str::trim))?;
    }
    Ok(())
}

/// `None` if it cannot be read, which must not keep another client from being revoked.
pub(crate) fn certificate(folder: &Path) -> Option<String> {
    files::read(&folder.join(CERTIFICATE)).ok()?
}

pub(crate) fn create(directory: &mut Directory, name: &str, password: Option<&str>) -> Result<()> {
    let subject = if password.is_some() { Subject::Application(name) } else { Subject::User(name) };
    let identity = directory.state.certify_client(subject)?;
    directory.save()?;

    write(directory, name, &identity, password)
}

fn write(
    directory: &Directory,
    name: &str,
    identity: &Identity,
    password: Option<&str>,
) -> Result<()> {
    let folder = directory.client_folder(name);
    let staged = folder.with_file_name(STAGED);
    files::create_directory(folder.parent().expect("it was joined"), 0o700)?;
    files::remove(&staged)?;
    files::create_directory(&staged, 0o700)?;

    files::write(&staged.join(AUTHORITY), directory.state.clients_ca())?;
    files::write(&staged.join(CERTIFICATE), &identity.certificate)?;
    files::write(&staged.join(KEY), &identity.key)?;
    if let Some(password) = password {
        files::write(&staged.join(PASSWORD), &format!("{password}\n"))?;
    }
    write_variables(directory, &staged, name)?;

    files::rename(&staged, &folder).with_context(|| format!("write {}", folder.display()))
}

/// The options of `metastorectl` for the client with this folder.
pub(crate) fn options(directory: &Directory, folder: &Path) -> Vec<String> {
    let files = [("cacert", AUTHORITY), ("cert", CERTIFICATE), ("key", KEY)];
    let files = files.map(|(option, name)| format!("--{option}={}", folder.join(name).display()));

    let endpoints = format!("--endpoints={}", address::endpoints(&directory.state.members));
    [endpoints].into_iter().chain(files).collect()
}

fn write_variables(directory: &Directory, folder: &Path, name: &str) -> Result<()> {
    let endpoints = quoted(address::endpoints(&directory.state.members));
    let mut text = format!(
        "# For etcdctl and metastorectl. Run `. ./{VARIABLES}` in this folder.\n\
         export ETCDCTL_ENDPOINTS={endpoints}\n\
         export ETCDCTL_CACERT=\"$PWD/{AUTHORITY}\"\n\
         export ETCDCTL_CERT=\"$PWD/{CERTIFICATE}\"\n\
         export ETCDCTL_KEY=\"$PWD/{KEY}\"\n"
    );

    if folder.join(PASSWORD).exists() {
        text += &format!("export ETCDCTL_USER={name} ETCDCTL_PASSWORD=\"$(cat {PASSWORD})\"\n");
    }
    files::write(&folder.join(VARIABLES), &text)
}
