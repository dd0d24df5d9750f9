//! The file `metastore.yaml`.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context as _, Result};

use super::Target;
use crate::address::{self, CLIENT_PORT, METRICS_PORT, PEER_PORT};
use crate::member_file::MemberFile;
use crate::{files, program};

pub(super) const SETTINGS_FILE: &str = "metastore.yaml";
pub(super) const KEY_FILE: &str = "data.key";
pub(super) const PKI: &str = "pki";
pub(super) const REVOKED_FILE: &str = "revoked.crl";

const LIST_KEY: &str = "initial-cluster:";

const REQUIRED_AUTH_KEY: &str = "require-auth";
const REQUIRED_AUTH: &str = "\
    # Without authentication, as after the loss of all data, only the certificate root is served.\n\
    require-auth: true\n";

/// The settings of a member whose other files are in `directory`.
pub(super) fn new(target: &Target, directory: &Path) -> Result<String> {
    let Target { file, listen_host, .. } = target;
    let MemberFile { own, members, token, backup_store, .. } = file;

    let path = |path: &Path| {
        path.to_str().map(text).with_context(|| format!("{} is not UTF-8", path.display()))
    };
    let security = |own: &str, authority: &str| -> Result<String> {
        let pki = |name: String| path(&directory.join(PKI).join(name));
        Ok(format!(
            "  cert-file: {}\n  key-file: {}\n  trusted-ca-file: {}\n  client-cert-auth: true\n",
            pki(format!("{own}.crt"))?,
            pki(format!("{own}.key"))?,
            pki(format!("{authority}-ca.crt"))?,
        ))
    };
    let revoked = path(&directory.join(PKI).join(REVOKED_FILE))?;

    Ok(format!(
        "# `metastore setup install` has written this file. It changes only initial-cluster later.\n\
         name: {}\n\
         data-dir: {}\n\n\
         listen-client-urls: https://{listen_host}:{CLIENT_PORT}\n\
         advertise-client-urls: {}\n\
         listen-peer-urls: https://{listen_host}:{PEER_PORT}\n\
         initial-advertise-peer-urls: {}\n\
         listen-metrics-urls: http://{listen_host}:{METRICS_PORT}\n\n\
         {LIST_KEY} {}\n\
         initial-cluster-state: auto\n\
         initial-cluster-token: {}\n\
         auto-compaction-retention: 8h\n\n\
         encryption-key-file: {}\n\
         backup-store: {}\n\
         backup-writer: member\n\n\
         {REQUIRED_AUTH}\n\
         client-crl-file: {revoked}\n\
         client-transport-security:\n{}\n\
         # The other members accept the certificate only from the advertised address.\n\
         feature-gates: SetMemberLocalAddr=true\n\
         peer-crl-file: {revoked}\n\
         peer-transport-security:\n{}",
        text(&own.name),
        path(&target.data_dir)?,
        own.url(CLIENT_PORT),
        own.url(PEER_PORT),
        address::initial_cluster(members),
        text(token),
        path(&directory.join(KEY_FILE))?,
        text(backup_store),
        security("server", "clients")?,
        security("peer", "members")?,
    ))
}

/// A string of JSON is one of YAML.
fn text(value: &str) -> String {
    serde_json::Value::from(value).to_string()
}

/// The texts that a member would read from this file, with the defaults of the others.
pub(super) fn read(path: &Path) -> Result<BTreeMap<String, String>> {
    let shown =
        program::run(program::metastore(["config", "show", "--config-file"])?.arg(path), "");
    let shown = shown.with_context(|| format!("correct {}", path.display()))?;

    let setting = |line: &str| {
        let (key, rest) = line.trim_start_matches('#').split_once(": ")?;
        let value = serde_json::Deserializer::from_str(rest).into_iter::<String>().next()?;
        Some((key.to_owned(), value.ok()?))
    };
    Ok(shown.lines().filter_map(setting).collect())
}

/// Replaces `initial-cluster` with the lines that continue it, and nothing else.
pub(super) fn with_list(settings: &str, list: &str) -> String {
    let mut lines = settings.split_inclusive('\n').peekable();
    let mut changed = String::new();

    while let Some(line) = lines.next_if(|line| !line.starts_with(LIST_KEY)) {
        changed += line;
    }
    let end = line_end(settings);
    if !changed.is_empty() && !changed.ends_with('\n') {
        changed += end;
    }
    changed += &format!("{LIST_KEY} {list}{end}");

    let rest = lines.skip(1).skip_while(|line| line.starts_with([' ', '\t']));
    changed.extend(rest);
    changed
}

/// Adds `require-auth` to the settings of an older installation, and says so.
pub(super) fn require_auth(target: &Target) -> Result<String> {
    let path = target.directory.join(SETTINGS_FILE);
    let Some(changed) = files::read(&path)?.as_deref().and_then(with_required_auth) else {
        return Ok(String::new());
    };

    target.write_file(&path, &changed)?;
    Ok("Added `require-auth: true`, which takes effect when the member reloads its settings or \
        restarts.\n"
        .to_owned())
}

/// `None` if the settings have the key, whose value the operator may have chosen.
fn with_required_auth(settings: &str) -> Option<String> {
    let has_key = |line: &str| line.trim_start_matches(['"', '\'']).starts_with(REQUIRED_AUTH_KEY);
    if settings.lines().any(has_key) {
        return None;
    }

    let end = line_end(settings);
    Some(format!("{settings}{end}{}", REQUIRED_AUTH.replace('\n', end)))
}

fn line_end(settings: &str) -> &'static str {
    if settings.contains("\r\n") { "\r\n" } else { "\n" }
}

/// Keeps the settings of a member that has never run, and says where.
pub(super) fn keep_former(target: &Target) -> Result<String> {
    let Some(former) = files::read(&target.directory.join(SETTINGS_FILE))? else {
        return Ok(String::new());
    };

    let kept = target.directory.join(format!("{SETTINGS_FILE}.before-setup"));
    target.write_file(&kept, &former)?;
    Ok(format!("The former settings are in {}.\n", kept.display()))
}

#[test]
fn only_the_list_is_replaced() {
    for (before, after) in [
        ("a: 1\ninitial-cluster: old # note\nb: 2\n", "a: 1\ninitial-cluster: new\nb: 2\n"),
        ("initial-cluster: >-\r\n  old,\r\n  old\r\nb: 2", "initial-cluster: new\r\nb: 2"),
        ("initial-cluster-state: auto", "initial-cluster-state: auto\ninitial-cluster: new\n"),
    ] {
        assert_eq!(with_list(before, "new"), after);
    }
}

#[test]
fn authentication_is_required_unless_the_operator_has_decided() {
    for before in ["a: 1", "a: 1\n", "a: 1\r\n# require-auth: false\r\n"] {
        let after = with_required_auth(before).expect("the key is missing");

        assert!(after.starts_with(before), "{after}");
        assert_eq!(after.lines().last(), Some("require-auth: true"));
        assert_eq!(with_required_auth(&after), None);
    }

    assert_eq!(with_required_auth("a: 1\n'require-auth': false\n"), None);
}
