//! Ranges of keys.

use bytes::Bytes;

/// One key, or all keys between two.
///
/// | constructor | keys |
/// |---|---|
/// | [`KeyRange::key`], or a string or bytes | this one |
/// | [`KeyRange::prefix`] | all that begin like this |
/// | [`KeyRange::between`] | from the first, without the second |
/// | [`KeyRange::from_key`] | from this one to the end |
/// | [`KeyRange::all`] | all |
///
/// ```
/// use metastore_client::KeyRange;
///
/// assert_eq!(KeyRange::prefix("a/"), KeyRange::between("a/", "a0"));
/// assert_eq!(KeyRange::from("a"), KeyRange::key("a"));
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct KeyRange {
    pub(crate) key: Bytes,
    /// As in the protocol: empty for a single key, one zero byte for no end.
    pub(crate) end: Bytes,
}

const ZERO: &[u8] = &[0];

impl KeyRange {
    /// A single key.
    ///
    /// ```
    /// # use metastore_client::{Get, KeyRange};
    /// assert_eq!(Get::range(KeyRange::key("settings/port")), Get::key("settings/port"));
    /// ```
    pub fn key(key: impl Into<Vec<u8>>) -> KeyRange {
        KeyRange { key: key.into().into(), end: Bytes::new() }
    }

    /// All keys that begin with `prefix`. All keys begin with an empty one.
    ///
    /// ```
    /// # use metastore_client::KeyRange;
    /// // The slash at the end keeps a service `payment-test` out.
    /// let instances = KeyRange::prefix("services/payment/");
    /// ```
    pub fn prefix(prefix: impl Into<Vec<u8>>) -> KeyRange {
        let prefix = prefix.into();
        let mut end = prefix.clone();
        // The first key behind the prefix: its last byte that can be increased is, and the rest is cut.
        while let Some(last) = end.pop() {
            if let Some(next) = last.checked_add(1) {
                end.push(next);
                return KeyRange { key: prefix.into(), end: end.into() };
            }
        }
        KeyRange::from_key(prefix)
    }

    /// The keys from `key` on, without `end` and those behind it.
    ///
    /// ```
    /// # use metastore_client::KeyRange;
    /// let orders_of_may = KeyRange::between("orders/2026-05", "orders/2026-06");
    /// ```
    pub fn between(key: impl Into<Vec<u8>>, end: impl Into<Vec<u8>>) -> KeyRange {
        KeyRange { key: key.into().into(), end: end.into().into() }
    }

    /// The keys from `key` to the end.
    ///
    /// ```
    /// # use metastore_client::KeyRange;
    /// // The zero byte makes it the first key that can follow `users/bob`.
    /// let after_bob = KeyRange::from_key("users/bob\0");
    /// ```
    pub fn from_key(key: impl Into<Vec<u8>>) -> KeyRange {
        let key = Bytes::from(key.into());
        let key = if key.is_empty() { Bytes::from_static(ZERO) } else { key };
        KeyRange { key, end: Bytes::from_static(ZERO) }
    }

    /// All keys.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// use metastore_client::{Get, KeyRange};
    ///
    /// let key_count = client.get(Get::range(KeyRange::all()).count_only()).await?.count;
    /// # });
    /// ```
    #[must_use]
    pub fn all() -> KeyRange {
        KeyRange::from_key("")
    }
}

impl<K: Into<Vec<u8>>> From<K> for KeyRange {
    fn from(key: K) -> KeyRange {
        KeyRange::key(key)
    }
}

#[test]
fn a_prefix_ends_before_the_next_key_that_does_not_have_it() {
    assert_eq!(KeyRange::prefix("a/").end, "a0");
    assert_eq!(KeyRange::prefix(*b"a\xff\xff").end, "b");
    assert_eq!(KeyRange::prefix(*b"\xff"), KeyRange::from_key(*b"\xff"));
    assert_eq!(KeyRange::prefix(""), KeyRange::all());
}
