//! The keys of the operator, which encrypt the data keys of a directory.
//!
//! ```text
//!   5f0c…e1    64 hexadecimal digits: this key encrypts
//!   93ab…07    the key before it: only accepted
//! ```
//!
//! An encrypted data key is 60 bytes: a random nonce, the key, the tag. It names the member and its own place, so that
//! no other directory accepts it.

use std::fmt;

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};

use super::{DataKey, NoRandomness, random};

const KEY_BYTES: usize = 32;
const NONCE_BYTES: usize = 12;

/// One key or more. The first one encrypts.
#[derive(Clone, PartialEq, Eq)]
pub struct MasterKeys(Vec<[u8; KEY_BYTES]>);

/// A text does not contain keys. The message never repeats the text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MasterKeysError {
    #[error("it contains no key")]
    Empty,
    #[error("line {line} is not a key: 64 hexadecimal digits, as from `openssl rand -hex 32`")]
    Line {
        /// Counts from 1.
        line: usize,
    },
}

/// Data keys with the master key that they were encrypted with.
pub(crate) struct Unwrapped {
    pub(crate) data_keys: Vec<DataKey>,
    /// Whether that is the first master key.
    pub(crate) is_current: bool,
}

impl MasterKeys {
    /// Reads one key from each line that is not empty.
    ///
    /// # Errors
    /// There is none, or a line is something else.
    pub fn parse(text: &str) -> Result<MasterKeys, MasterKeysError> {
        let lines = text.lines().enumerate().filter(|(_, line)| !line.trim().is_empty());
        let keys = lines.map(|(at, line)| {
            let key = hex::decode(line.trim()).ok().and_then(|key| key.try_into().ok());
            key.ok_or(MasterKeysError::Line { line: at + 1 })
        });
        let keys: Vec<_> = keys.collect::<Result<_, _>>()?;
        if keys.is_empty() { Err(MasterKeysError::Empty) } else { Ok(MasterKeys(keys)) }
    }

    /// Only the key that encrypts.
    #[must_use]
    pub fn newest(&self) -> MasterKeys {
        MasterKeys(vec![self.0[0]])
    }

    /// Whether the first key is the same.
    pub(crate) fn encrypts_like(&self, other: &MasterKeys) -> bool {
        self.0[0] == other.0[0]
    }

    /// Encrypts the data keys of `owner` with the first key, as text.
    pub(crate) fn wrap(
        &self,
        owner: &[u8],
        data_keys: &[DataKey],
    ) -> Result<Vec<String>, NoRandomness> {
        let master = cipher(&self.0[0]);
        let wrap = |(at, key): (usize, &DataKey)| {
            let nonce: [u8; NONCE_BYTES] = random()?;
            let mut wrapped = key.to_vec();
            let place = Aad::from(place(owner, at));
            master
                .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), place, &mut wrapped)
                .expect("a key is short");
            Ok(hex::encode(nonce) + &hex::encode(wrapped))
        };
        data_keys.iter().enumerate().map(wrap).collect()
    }

    /// Decrypts data keys that were encrypted with one of these keys. `None` if it was another one, or a text was changed.
    pub(crate) fn unwrap(&self, owner: &[u8], wrapped: &[String]) -> Option<Unwrapped> {
        let unwrap_all = |master: &[u8; KEY_BYTES]| -> Option<Vec<DataKey>> {
            let master = cipher(master);
            let keys = wrapped.iter().enumerate();
            keys.map(|(at, text)| unwrap(&master, place(owner, at), text)).collect()
        };
        self.0.iter().enumerate().find_map(|(at, master)| {
            Some(Unwrapped { data_keys: unwrap_all(master)?, is_current: at == 0 })
        })
    }
}

fn unwrap(master: &LessSafeKey, place: Vec<u8>, text: &str) -> Option<DataKey> {
    let mut bytes = hex::decode(text).ok()?;
    let (nonce, wrapped) = bytes.split_first_chunk_mut::<NONCE_BYTES>()?;
    let nonce = Nonce::assume_unique_for_key(*nonce);
    let key = master.open_in_place(nonce, Aad::from(place), wrapped).ok()?;
    (&*key).try_into().ok()
}

fn cipher(key: &[u8; KEY_BYTES]) -> LessSafeKey {
    LessSafeKey::new(UnboundKey::new(&AES_256_GCM, key).expect("a key of AES-256 has 32 bytes"))
}

fn place(owner: &[u8], at: usize) -> Vec<u8> {
    [owner, &(at as u64).to_be_bytes()].concat()
}

impl fmt::Debug for MasterKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} master keys", self.0.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_lines_of_64_digits() {
        let (new, old) = ("0F".repeat(32), "a7".repeat(32));
        let keys = MasterKeys::parse(&format!("\n {new}\r\n\n{old}")).expect("two keys");
        assert_eq!(keys, MasterKeys(vec![[0x0f; 32], [0xa7; 32]]));
        assert_eq!(format!("{keys:?}"), "2 master keys");
        assert_eq!(MasterKeys::parse(" \n"), Err(MasterKeysError::Empty));
        for bad in ["0f".repeat(31), "0f".repeat(33), "0g".repeat(32), "ü".repeat(32)] {
            let error = MasterKeys::parse(&format!("{new}\n{bad}"));
            assert_eq!(error, Err(MasterKeysError::Line { line: 2 }));
        }
    }

    #[test]
    fn data_keys_open_with_any_master_key_for_their_owner_only() {
        let keys = |text: &[&str]| {
            let lines: Vec<String> = text.iter().map(|pair| pair.repeat(32)).collect();
            MasterKeys::parse(&lines.join("\n")).expect("keys")
        };
        let data_keys = vec![[1; 32], [2; 32]];
        let wrapped = keys(&["aa"]).wrap(b"me", &data_keys).expect("random numbers");
        let unwrapped = keys(&["bb", "aa"]).unwrap(b"me", &wrapped).expect("the second key");
        assert_eq!((unwrapped.data_keys, unwrapped.is_current), (data_keys, false));
        assert!(keys(&["aa"]).unwrap(b"me", &wrapped).is_some_and(|keys| keys.is_current));
        assert!(keys(&["bb"]).unwrap(b"me", &wrapped).is_none());
        assert!(keys(&["aa"]).unwrap(b"you", &wrapped).is_none());
        let swapped: Vec<String> = wrapped.into_iter().rev().collect();
        assert!(keys(&["aa"]).unwrap(b"me", &swapped).is_none());
    }
}
