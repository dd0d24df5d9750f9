//! Keys as text that survives pages, forms and links: `a\xff\x0a` has three bytes.

pub(crate) use key_tools::formats::escaped::{escape, escape_except, is_hidden};

/// A longer key does not fit into a URL. Lists show only its beginning, which is no link.
pub(crate) const LINKED_KEY_BYTES_MAX: usize = 2048;

/// As much of a key as a list needs: enough to tell that it is too long.
pub(crate) fn cut(key: &[u8]) -> &[u8] {
    &key[..key.len().min(LINKED_KEY_BYTES_MAX + 1)]
}

/// A backslash that begins no escape stands for itself.
pub(crate) fn unescape(text: &str) -> Vec<u8> {
    let (mut rest, mut bytes) = (text.as_bytes(), Vec::new());
    while let [first, after @ ..] = rest {
        let (byte, next) = match rest {
            [b'\\', b'\\', next @ ..] => (b'\\', next),
            [b'\\', b'x', high, low, next @ ..] => {
                hex_byte(*high, *low).map_or((*first, after), |byte| (byte, next))
            }
            _ => (*first, after),
        };
        bytes.push(byte);
        rest = next;
    }
    bytes
}

pub(crate) fn hex_byte(high: u8, low: u8) -> Option<u8> {
    let digit = |digit: u8| char::from(digit).to_digit(16);
    u8::try_from(digit(high)? * 16 + digit(low)?).ok()
}

#[test]
fn every_key_comes_back() {
    assert_eq!(escape(b"a\xff\n\\x41 \xe2\x80\xae\xe9\x94\xae"), r"a\xff\x0a\\x41 \xe2\x80\xae键");
    assert_eq!(escape(b"a b "), r"a b\x20");
    for (first, second) in (0..=255).flat_map(|first| (0..=255).map(move |second| (first, second)))
    {
        let key = [first, second, b'4', b'1'];
        assert_eq!(unescape(&escape(&key)), key);
    }
    assert_eq!(unescape(r"C:\temp\xzz\"), br"C:\temp\xzz\");
}
