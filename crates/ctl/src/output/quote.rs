//! Text in double quotes with the escapes of Go, as in the format `fields`.

/// The characters that are written as a backslash and a second character.
pub(crate) const ESCAPES: [(char, char); 9] = [
    ('"', '"'),
    ('\\', '\\'),
    ('\x07', 'a'),
    ('\x08', 'b'),
    ('\x0c', 'f'),
    ('\n', 'n'),
    ('\r', 'r'),
    ('\t', 't'),
    ('\x0b', 'v'),
];

/// Quotes any bytes. Letters of all languages stay readable.
pub(crate) fn quoted(bytes: &[u8]) -> String {
    let mut text = String::from("\"");
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            let escape = ESCAPES.iter().find(|(escaped, _)| *escaped == character);
            match (escape, u32::from(character)) {
                (Some((_, letter)), _) => text.extend(['\\', *letter]),
                _ if is_printable(character) => text.push(character),
                (None, code @ 0..0x80) => text += &format!("\\x{code:02x}"),
                (None, code @ 0x80..0x10000) => text += &format!("\\u{code:04x}"),
                (None, code) => text += &format!("\\U{code:08x}"),
            }
        }
        text.extend(chunk.invalid().iter().map(|byte| format!("\\x{byte:02x}")));
    }
    text + "\""
}

/// Whether a terminal shows it: no control, no space but the usual one, no formatting, no private character.
fn is_printable(character: char) -> bool {
    let is_hidden = matches!(character,
        '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{206f}'
        | '\u{e000}'..='\u{f8ff}' | '\u{feff}' | '\u{fff0}'..='\u{fffb}' | '\u{fffe}' | '\u{ffff}'
        | '\u{e0000}'..='\u{10ffff}');
    character == ' ' || !character.is_control() && !character.is_whitespace() && !is_hidden
}

#[test]
fn only_what_cannot_be_read_is_escaped() {
    assert_eq!(quoted("ä\t\"\\\0\u{a0}日".as_bytes()), r#""ä\t\"\\\x00\u00a0日""#);
    assert_eq!(quoted(b"a\xff\xc3"), r#""a\xff\xc3""#);
}
