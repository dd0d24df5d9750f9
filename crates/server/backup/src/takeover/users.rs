//! Hashes users and roles, which etcd's HashKV leaves out.

use anyhow::Result;
use conventions::sha256;
use prost::Message as _;
use state::auth::UserRow;
use state::engine::EngineView;
use state::schema::{Table, meta};
use takeover_plan::UserHashes;

/// A bcrypt hash begins with its version, its cost and its salt.
const SALT_END: usize = 29;

pub(super) fn hashes(view: &dyn EngineView) -> Result<UserHashes> {
    let mut rights = view.rows(Table::Role, |name, row| Some([name, row].concat()))?;
    let mut passwords = Vec::new();
    let decode = |name: &[u8], row: &[u8]| Some((name.to_vec(), UserRow::decode(row).ok()?));
    for (name, mut user) in view.rows(Table::User, decode)? {
        passwords.push(std::mem::take(&mut user.password_hash).into_bytes());
        rights.extend([name, user.encode_to_vec()]);
    }
    Ok(UserHashes {
        revision: view.meta(meta::AUTH, meta::decode_auth)?.map_or(1, |(_, revision)| revision),
        rights: hash(rights.iter()),
        salts: hash(passwords.iter().map(|it| &it[..SALT_END.min(it.len())])),
        passwords: hash(passwords.iter()),
    })
}

fn hash(parts: impl Iterator<Item = impl AsRef<[u8]>>) -> u32 {
    let digest = sha256(parts);
    u32::from_be_bytes([digest[0], digest[1], digest[2], digest[3]])
}
