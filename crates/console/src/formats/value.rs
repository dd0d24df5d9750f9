//! A value as text: to be read in one of several views, or to be edited without loss.

use std::fmt::Write as _;

use super::document::Node;
use super::escaped::{escape_except, hex_byte, is_hidden};
use super::kubernetes;

/// A page shows no more of a value, and formats no larger one.
pub(crate) const SHOWN_BYTES_MAX: usize = 256 << 10;

const PREVIEW_BYTES: usize = 120;
const HEX_LINE_BYTES: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum View {
    Text,
    Json,
    Yaml,
    Hex,
}

impl View {
    pub(crate) fn name(self) -> &'static str {
        match self {
            View::Text => "text",
            View::Json => "JSON",
            View::Yaml => "YAML",
            View::Hex => "hex",
        }
    }
}

pub(crate) struct Value<'a> {
    bytes: &'a [u8],
    document: Option<Node>,
}

impl Value<'_> {
    pub(crate) fn new(bytes: &[u8]) -> Value<'_> {
        let parse = || kubernetes::decode(bytes).or_else(|| Node::from_json(bytes));
        let document = (bytes.len() <= SHOWN_BYTES_MAX).then(parse).flatten();
        Value { bytes, document: document.filter(Node::is_nested) }
    }

    /// The views that it has, the best first.
    pub(crate) fn views(&self) -> &'static [View] {
        match (&self.document, Notation::of(self.bytes)) {
            (Some(_), _) if self.bytes.starts_with(b"k8s") => {
                &[View::Yaml, View::Json, View::Text, View::Hex]
            }
            (Some(_), _) => &[View::Json, View::Yaml, View::Text, View::Hex],
            (None, Notation::Hex) if str::from_utf8(self.bytes).is_err() => {
                &[View::Hex, View::Text]
            }
            (None, _) => &[View::Text, View::Hex],
        }
    }

    pub(crate) fn show(&self, view: View) -> String {
        let shown = &self.bytes[..self.bytes.len().min(SHOWN_BYTES_MAX)];
        let formatted = match view {
            View::Json => self.document.as_ref().and_then(Node::json),
            View::Yaml => self.document.as_ref().and_then(Node::yaml),
            View::Hex => return dump(shown),
            View::Text => None,
        };
        visible(formatted.as_ref().map_or(shown, String::as_bytes))
    }

    pub(crate) fn best(&self) -> String {
        self.show(self.views()[0])
    }
}

/// Lines of text, in which invalid bytes and hidden characters are escaped.
pub(crate) fn visible(bytes: &[u8]) -> String {
    escape_except(bytes, |character| "\n\t\\".contains(character))
}

/// The beginning, in one line.
pub(crate) fn preview(bytes: &[u8]) -> String {
    if let Some(summary) = kubernetes::summary(bytes) {
        return preview(summary.as_bytes());
    }
    let mut end = bytes.len().min(PREVIEW_BYTES);
    // A character has up to three continuation bytes.
    while end > PREVIEW_BYTES - 3 && bytes.get(end).is_some_and(|byte| byte >> 6 == 0b10) {
        end -= 1;
    }
    visible(&bytes[..end]).replace('\n', " ") + if end < bytes.len() { "…" } else { "" }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().join(" ")
}

fn dump(bytes: &[u8]) -> String {
    let mut text = String::new();
    for (line, bytes) in bytes.chunks(HEX_LINE_BYTES).enumerate() {
        let shown = |byte: &u8| if (b' '..=b'~').contains(byte) { char::from(*byte) } else { '.' };
        let (offset, shown) = (line * HEX_LINE_BYTES, bytes.iter().map(shown).collect::<String>());
        writeln!(text, "{offset:06x}  {:47}  {shown}", hex(bytes))
            .expect("a string takes everything");
    }
    text
}

/// How a value is written in a text area. A browser sends every end of a line as CR LF.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Notation {
    Lf,
    CrLf,
    Hex,
}

impl Notation {
    pub(crate) const ALL: [Notation; 3] = [Notation::Lf, Notation::CrLf, Notation::Hex];

    /// The one in which the value comes back unchanged.
    pub(crate) fn of(bytes: &[u8]) -> Notation {
        let Ok(text) = str::from_utf8(bytes) else { return Notation::Hex };
        let is_kept = |notation: &Notation| notation.read(text).as_deref() == Some(bytes);
        let is_binary =
            text.contains(|it: char| is_hidden(it) && it.is_ascii() && !"\r\n\t".contains(it));
        [Notation::Lf, Notation::CrLf]
            .into_iter()
            .find(is_kept)
            .filter(|_| !is_binary)
            .unwrap_or(Notation::Hex)
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Notation::Lf => "text",
            Notation::CrLf => "text, CR LF",
            Notation::Hex => "hex",
        }
    }

    pub(crate) fn write(self, bytes: &[u8]) -> String {
        match self {
            Notation::Hex => bytes.chunks(HEX_LINE_BYTES).map(hex).collect::<Vec<_>>().join("\n"),
            Notation::Lf | Notation::CrLf => String::from_utf8_lossy(bytes).into_owned(),
        }
    }

    /// `None` if it is not hexadecimal, but should be.
    pub(crate) fn read(self, text: &str) -> Option<Vec<u8>> {
        let lines = || text.replace("\r\n", "\n").replace('\r', "\n");
        match self {
            Notation::Lf => Some(lines().into()),
            Notation::CrLf => Some(lines().replace('\n', "\r\n").into()),
            Notation::Hex => {
                let digits: Vec<u8> =
                    text.bytes().filter(|byte| !byte.is_ascii_whitespace()).collect();
                digits.chunks(2).map(|pair| hex_byte(pair[0], *pair.get(1)?)).collect()
            }
        }
    }
}

#[test]
fn a_value_comes_back_from_a_text_area_unchanged() {
    use Notation::{CrLf, Hex, Lf};
    let values: [(&[u8], Notation); 8] = [
        (b"", Lf),
        (b"\na\tb\n", Lf),
        ("\u{feff}键".as_bytes(), Lf),
        (b"a\r\nb\r\n", CrLf),
        (b"a\r\nb\n", Hex),
        (b"a\rb", Hex),
        (b"a\0", Hex),
        (b"\xff", Hex),
    ];
    for (value, notation) in values {
        assert_eq!(Notation::of(value), notation, "{value:?}");
        let sent = notation.write(value).replace("\r\n", "\n").replace('\n', "\r\n");
        assert_eq!(notation.read(&sent).as_deref(), Some(value));
    }
    assert_eq!([Hex.read("f"), Hex.read("fg")], [None, None]);
}
