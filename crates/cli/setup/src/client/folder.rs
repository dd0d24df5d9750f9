//! The folder of a client. It appears whole, with one rename.

use std::path::Path;

use anyhow::{Context as _, Result};

use crate::address;
use crate::authority::Subject;
use crate::directory::{Directory, ROOT};
use crate::files::{self, quoted};

pub(crate) const VARIABLES: &str = "env";
pub(crate) const PASSWORD: &str = "password";

const AUTHORITY: &str = "ca.crt";
const CERTIFICATE: &str = "client.crt";
const KEY: &str = "client.key";

/// Creates root's folder if it is missing, and gives all folders the present endpoints.
pub(crate) fn write_all(directory: &mut Directory) -> Result<()> {
    if !directory.client_folder(ROOT).exists() {
        create(directory, ROOT, None)?;
    }

    for name in directory.state.client_names() {
        let folder = directory.client_folder(name);
        if folder.exists() {
            write_variables(directory, &folder, name)?;
        }
    }
    Ok(())
}

pub(crate) fn create(directory: &mut Directory, name: &str, password: Option<&str>) -> Result<()> {
    let subject = if password.is_some() { Subject::Application(name) } else { Subject::User(name) };
    let identity = directory.state.certify_client(name, subject)?;
    directory.save()?;

    let folder = directory.client_folder(name);
    let staged = folder.with_file_name(".setup");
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
