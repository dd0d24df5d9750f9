//! Ranges of keys in the protocol.

use conventions::prefix_end;
use ctl_core::failure::Failure;

/// The end of a range without an end.
pub(crate) const OPEN_END: &[u8] = b"\0";

/// The keys from `key` to before `end`. Without an end, it is one key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct KeyRange {
    pub(crate) key: Vec<u8>,
    pub(crate) end: Vec<u8>,
}

impl KeyRange {
    pub(crate) fn prefix(prefix: Vec<u8>) -> KeyRange {
        match prefix.is_empty() {
            true => KeyRange::from_key(prefix),
            false => KeyRange { end: prefix_end(&prefix), key: prefix },
        }
    }

    pub(crate) fn from_key(mut key: Vec<u8>) -> KeyRange {
        if key.is_empty() {
            key = OPEN_END.to_vec();
        }
        KeyRange { key, end: OPEN_END.to_vec() }
    }

    /// The range of a command with these arguments and flags.
    pub(crate) fn of_arguments(
        key: Vec<u8>,
        end: Option<Vec<u8>>,
        has_prefix_flag: bool,
        has_from_key_flag: bool,
    ) -> Result<KeyRange, Failure> {
        match (end, has_prefix_flag, has_from_key_flag) {
            (_, true, true) => Err(Failure::arguments(
                "`--prefix` and `--from-key` cannot be set at the same time, choose one",
            )),
            (None, false, false) => Ok(KeyRange { key, end: Vec::new() }),
            (Some(end), false, false) => Ok(KeyRange { key, end }),
            (None, true, false) => Ok(KeyRange::prefix(key)),
            (None, false, true) => Ok(KeyRange::from_key(key)),
            (Some(_), _, _) => Err(Failure::arguments(
                "too many arguments, only accept one argument when `--prefix` or `--from-key` is set",
            )),
        }
    }
}
