//! Lists of encryption keys, as in `data.key`: one key on each line, and the first one encrypts.

/// The keys of `first` in their order, and then the others of `second`.
pub(crate) fn join(first: &str, second: &str) -> String {
    let mut joined = String::new();
    for key in first.split_whitespace().chain(second.split_whitespace()) {
        if !contains(&joined, key) {
            joined += &(key.to_ascii_lowercase() + "\n");
        }
    }
    joined
}

/// The keys of both. A first key that `own` lacks comes from a rotation, and so stays the first.
pub(crate) fn merge(own: &str, other: &str) -> String {
    match other.split_whitespace().next().is_some_and(|first| contains(own, first)) {
        true => join(own, other),
        false => join(other, own),
    }
}

pub(crate) fn contains(keys: &str, key: &str) -> bool {
    keys.split_whitespace().any(|it| it.eq_ignore_ascii_case(key))
}

#[test]
fn a_merge_loses_no_key_and_keeps_the_newest_first() {
    for (own, other, merged) in [
        ("a\n", "A", "a\n"),
        ("b\na\n", "a\n", "b\na\n"),
        ("a\n", "b\r\na\r\n", "b\na\n"),
        ("c\nb\n", "b\na\n", "c\nb\na\n"),
        ("a\n", "", "a\n"),
    ] {
        assert_eq!(merge(own, other), merged, "{own:?} {other:?}");
    }
}
