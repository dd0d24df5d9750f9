//! Reads files as a person sees them, whichever editor or shell has saved them.
//!
//! Errors never contain a part of the file, because it may be a secret.

use std::borrow::Cow;
use std::path::Path;
use std::{fs, io};

const BYTE_ORDER_MARK: char = '\u{feff}';

/// A file is neither UTF-8, nor UTF-16 with one byte order mark.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line} is not plain text: save the file as UTF-8")]
pub struct NotText {
    line: usize,
}

/// [`decode`]s the file at this path.
pub fn read(path: &Path) -> io::Result<String> {
    Ok(decode(&fs::read(path)?).map_err(io::Error::other)?.into_owned())
}

/// The secret in a file: its text without the blank lines before it, and without anything invisible
/// after it.
pub fn secret(file: &[u8]) -> Result<String, NotText> {
    let is_invisible = |it: char| it.is_whitespace() || it.is_control() || it == BYTE_ORDER_MARK;
    let text = decode(file)?;

    let lines = text.trim_end_matches(is_invisible).split_inclusive(['\r', '\n']);
    Ok(lines.skip_while(|line| line.chars().all(is_invisible)).collect())
}

/// The text of a file in UTF-8, or in the encoding that its byte order mark names.
pub fn decode(file: &[u8]) -> Result<Cow<'_, str>, NotText> {
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(file);

    // UTF-16 without a mark has zeros, and joined files have further marks. Neither can be seen,
    // so they would become a part of a password or a name.
    let is_faulty = |line: &str| {
        line.contains('\0')
            || line.starts_with(BYTE_ORDER_MARK)
            || (is_malformed && line.contains(char::REPLACEMENT_CHARACTER))
    };
    match text.lines().position(is_faulty) {
        Some(index) => Err(NotText { line: index + 1 }),
        None => Ok(text),
    }
}

#[test]
fn a_secret_is_the_same_however_it_was_saved() {
    for before in ["", "\n", " \r\n"] {
        for after in ["", "\n", "\r", "\r\n", "\n\n", " \r\n\t\r\n", "\r\n\x1a"] {
            let text = format!("{before} ä\u{fffd}\u{feff} b{after}");
            let marked = format!("\u{feff}{text}");
            let utf16 = |unit: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(unit).collect();

            let files: [Vec<u8>; 4] = [
                text.clone().into(),
                marked.clone().into(),
                utf16(u16::to_le_bytes),
                utf16(u16::to_be_bytes),
            ];
            for file in files {
                assert_eq!(secret(&file).as_deref(), Ok(" ä\u{fffd}\u{feff} b"), "{file:?}");
            }
        }
    }
}

#[test]
fn other_encodings_and_joined_files_are_rejected_with_their_line() {
    for (file, line) in [
        (&b"a\n\xe4"[..], 2),
        (b"\xff\xfea", 1),
        (b"a\0b\0", 1),
        (b"\xff\xfe\0\0a\0\0\0", 1),
        ("\u{feff}a\n\u{feff}b\n".as_bytes(), 2),
        (b"a\n\xff\xfeb\0", 2),
    ] {
        assert_eq!(decode(file), Err(NotText { line }), "{file:?}");
    }
}
