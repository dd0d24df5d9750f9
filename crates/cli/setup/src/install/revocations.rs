//! The installed file of revocation lists. No installation takes a revocation back.

use anyhow::{Context as _, Result, ensure};

use super::Target;
use super::settings::{PKI, REVOKED_FILE};
use crate::files;
use crate::member_file::MemberFile;
use crate::serial::RevocationList;

/// It begins the first line of that file. PEM allows text before its blocks.
const GENERATION: &str = "Generation of the member file: ";

/// The text of [`REVOKED_FILE`].
pub(super) fn with_generation(file: &MemberFile) -> String {
    format!("{GENERATION}{}\n{}", file.generation, file.revoked)
}

/// 0 for any other text than that of [`REVOKED_FILE`].
pub(crate) fn generation_of(text: &str) -> u64 {
    let line = text.lines().next().and_then(|line| line.strip_prefix(GENERATION));
    line.and_then(|number| number.parse().ok()).unwrap_or(0)
}

/// Checks that the member file has all installed revocations of its CAs, and is not older. Returns
/// the installed lists of other CAs, which the operator has added.
pub(super) fn check(target: &Target) -> Result<String> {
    let path = target.directory.join(PKI).join(REVOKED_FILE);
    let text = files::read(&path)?.unwrap_or_default();
    let path = path.display();

    let offered =
        RevocationList::parse_all(&target.file.revoked).context("read the member file")?;
    let installed = RevocationList::parse_all(&text).with_context(|| {
        format!("replace {path} with that of another member, or remove it if there is none")
    })?;
    let remedy = format!(
        "take it from the newest cluster directory, or run `metastore setup merge DIRECTORY SOURCE` \
         with the other copy or with {path}"
    );

    let mut of_others = String::new();
    for list in installed {
        let Some(own) = offered.iter().find(|it| it.issuer == list.issuer) else {
            of_others += &list.text;
            continue;
        };

        ensure!(
            list.serials.is_subset(&own.serials),
            "this file would make a revoked certificate valid again: {remedy}"
        );
        ensure!(
            target.file.generation >= generation_of(&text),
            "this file is older than the installed one: {remedy}"
        );
    }
    Ok(of_others)
}
