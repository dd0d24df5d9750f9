//! Any bytes as text: `a\xff\x0a` has three bytes.

use std::fmt::Write as _;

/// Characters that cannot be seen, or that reorder the text around them.
pub fn is_hidden(character: char) -> bool {
    character.is_control()
        || matches!(character, '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{feff}')
}

pub fn escape(bytes: &[u8]) -> String {
    let text = escape_except(bytes, |_| false);
    text.strip_suffix(' ').map_or_else(|| text.clone(), |start| format!(r"{start}\x20"))
}

/// Leaves the characters with `is_kept` as they are.
pub fn escape_except(bytes: &[u8], is_kept: impl Fn(char) -> bool) -> String {
    let mut text = String::new();
    let add_bytes = |text: &mut String, bytes: &[u8]| {
        bytes
            .iter()
            .for_each(|byte| write!(text, "\\x{byte:02x}").expect("a string takes everything"));
    };
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                _ if is_kept(character) => text.push(character),
                '\\' => text.push_str("\\\\"),
                _ if is_hidden(character) => {
                    add_bytes(&mut text, character.encode_utf8(&mut [0; 4]).as_bytes());
                }
                _ => text.push(character),
            }
        }
        add_bytes(&mut text, chunk.invalid());
    }
    text
}
