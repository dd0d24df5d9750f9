//! The escapes of Go: in double quotes, as in the format `fields`, and for keys on a terminal.

use std::borrow::Cow;

use super::terminal::IS_TERMINAL;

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
pub fn quoted(bytes: &[u8]) -> String {
    format!("\"{}\"", escaped(bytes, &ESCAPES))
}

/// A key or a name for standard output. Any client chooses keys, and a terminal executes their control characters. Other readers
/// get them as they are.
pub fn shown(bytes: &[u8]) -> Cow<'_, str> {
    if *IS_TERMINAL { printable(bytes).into() } else { String::from_utf8_lossy(bytes) }
}

/// The same for the outputs of etcdctl, which passes on bytes that are not UTF-8.
pub fn shown_bytes(bytes: &[u8]) -> Cow<'_, [u8]> {
    if *IS_TERMINAL { printable(bytes).into_bytes().into() } else { bytes.into() }
}

/// Without quotes, a quote and a backslash need no escape.
pub fn printable(bytes: &[u8]) -> String {
    escaped(bytes, &ESCAPES[2..])
}

/// Lines of text for a terminal. It keeps their layout, and valid JSON keeps its meaning.
pub(super) fn harmless(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());

    for chunk in bytes.utf8_chunks() {
        let mut characters = chunk.valid().chars().peekable();
        while let Some(character) = characters.next() {
            match character {
                '\n' | '\t' => text.push(character),
                // Without a line break, it would let the next text overwrite the line.
                '\r' if characters.peek() == Some(&'\n') => text.push(character),
                '\x7f' => text += "\\u007f",
                _ if is_executed(character) => text += &printable(character.to_string().as_bytes()),
                _ => text.push(character),
            }
        }
        text += &printable(chunk.invalid());
    }
    text
}

/// Whether it is a command to a terminal, or reorders the text around it.
fn is_executed(character: char) -> bool {
    character.is_control() || matches!(character, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// JSON with the same meaning for standard output. Its library escapes only the control characters below the space.
pub fn shown_json(json: String) -> String {
    if *IS_TERMINAL { printable_json(&json) } else { json }
}

fn printable_json(json: &str) -> String {
    let mut text = String::new();
    for character in json.chars() {
        if is_printable(character) {
            text.push(character);
        } else {
            text.extend(
                character.encode_utf16(&mut [0; 2]).iter().map(|unit| format!("\\u{unit:04x}")),
            );
        }
    }
    text
}

fn escaped(bytes: &[u8], escapes: &[(char, char)]) -> String {
    let mut text = String::new();
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            let escape = escapes.iter().find(|(escaped, _)| *escaped == character);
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
    text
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

#[test]
fn a_terminal_gets_no_control_characters() {
    assert_eq!(
        printable("a/\x1b[2J\r\u{9b}\u{202e}\"\\ä".as_bytes()),
        r#"a/\x1b[2J\r\u009b\u202e"\ä"#
    );
    let key = "a\x1b\x7f\u{9b}\u{e0001} ä";
    let json = printable_json(&serde_json::to_string(key).expect("a string"));
    assert_eq!(json, r#""a\u001b\u007f\u009b\udb40\udc01 ä""#);
    assert_eq!(serde_json::from_str::<String>(&json).expect("JSON"), key);
}

#[test]
fn harmless_text_keeps_its_layout() {
    let plain = "a\tb\r\n\\ \"ä\u{a0}日\u{200d}\"\n";
    assert_eq!(harmless(plain.as_bytes()), plain);

    let text = harmless(b"\x1b[2J\rx\x08\xc2\x9b\x9b\xe2\x80\xae\x7f\r");
    assert_eq!(text, r"\x1b[2J\rx\b\u009b\x9b\u202e\u007f\r");
}
