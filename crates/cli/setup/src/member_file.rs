//! All that one member needs, in one file. It has the member's secrets, but no key of a CA and no
//! certificate of a client.

use std::io::Read as _;
use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::address::Member;
use crate::authority::Identity;

/// The format of member files.
pub(crate) const FORMAT: u64 = 1;

/// A revocation list of a million certificates is smaller.
const BYTES_MAX: u64 = 64 << 20;

#[derive(Debug, Deserialize, Serialize)]
pub(crate) struct MemberFile {
    pub(crate) format: u64,
    pub(crate) token: String,
    /// It grows with each change of the cluster directory that concerns a member.
    pub(crate) generation: u64,
    /// Without a restore, the members would form an empty cluster without authentication.
    pub(crate) needs_backup: bool,
    /// How often the cluster has been restored. The files of 0.4.0 lack it.
    #[serde(default)]
    pub(crate) restores_count: u64,
    pub(crate) own: Member,
    pub(crate) members: Vec<Member>,
    /// This member's own directory in the store.
    pub(crate) backup_store: String,
    pub(crate) encryption_keys: String,
    pub(crate) clients_ca: String,
    pub(crate) members_ca: String,
    pub(crate) server: Identity,
    pub(crate) peer: Identity,
    pub(crate) revoked: String,
}

impl MemberFile {
    /// `-` stands for standard input.
    pub(crate) fn read(path: &Path) -> Result<MemberFile> {
        let is_input = path == Path::new("-");
        let name = if is_input { "the input".to_owned() } else { path.display().to_string() };

        let mut bytes = Vec::new();
        let read = match is_input {
            true => std::io::stdin().take(BYTES_MAX).read_to_end(&mut bytes),
            false => std::fs::File::open(path)
                .and_then(|file| file.take(BYTES_MAX).read_to_end(&mut bytes)),
        };
        read.with_context(|| format!("read {name}"))?;

        let text =
            conventions::text_file::decode(&bytes).with_context(|| format!("read {name}"))?;
        let file: Option<MemberFile> = parse(&text, &name, FORMAT)?;
        file.with_context(|| {
            format!("{name} is no whole member file: copy NAME.member from the cluster directory")
        })
    }
}

/// `None` if it is damaged. The cause is left out, because it may quote a secret.
pub(crate) fn parse<T: DeserializeOwned>(
    text: &str,
    name: &str,
    format_max: u64,
) -> Result<Option<T>> {
    #[derive(Deserialize)]
    struct Head {
        format: u64,
    }

    let Ok(Head { format }) = serde_json::from_str(text) else { return Ok(None) };
    if format > format_max {
        bail!("a newer release has written {name}: upgrade MetaStore on this machine");
    }
    ensure!(format > 0, "{name} has the unknown format {format}: copy it again");
    Ok(serde_json::from_str(text).ok())
}
