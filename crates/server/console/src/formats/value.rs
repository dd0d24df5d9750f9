//! A value as text: to be read in one of several views, or to be edited without loss.

use std::fmt::Write as _;

use key_tools::formats::document::Node;
use key_tools::formats::kubernetes;
use serde::de::IgnoredAny;

use super::escaped::{escape_except, hex_byte, is_hidden};
use super::secret;

/// A page shows no more of a value, and formats no larger JSON.
const SHOWN_BYTES_MAX: usize = 256 << 10;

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
    /// Empty if the value is masked.
    bytes: &'a [u8],
    document: Option<Node>,
    /// Its views, the best first.
    views: &'static [View],
}

impl Value<'_> {
    pub(crate) fn new(bytes: &[u8]) -> Value<'_> {
        let object = kubernetes::decode(bytes).filter(|object| object.json().is_some());
        let json = || (bytes.len() <= SHOWN_BYTES_MAX).then(|| Node::from_json(bytes))?;
        let (document, views): (_, &[View]) = match object {
            Some(object) => (Some(object), &[View::Yaml, View::Json, View::Text, View::Hex]),
            None => match json().filter(Node::is_nested) {
                Some(json) => (Some(json), &[View::Json, View::Yaml, View::Text, View::Hex]),
                None if str::from_utf8(bytes).is_err() => (None, &[View::Hex, View::Text]),
                None => (None, &[View::Text, View::Hex]),
            },
        };
        Value { bytes, document, views }
    }

    /// See [`secret::masked`].
    pub(crate) fn masked(bytes: &[u8], earlier: &[u8]) -> Value<'static> {
        let document = (!bytes.is_empty()).then(|| secret::masked(bytes, earlier));
        Value { bytes: b"", document, views: &[View::Yaml, View::Json] }
    }

    pub(crate) fn views(&self) -> &'static [View] {
        self.views
    }

    /// Whether [`Value::show`] has only the beginning.
    pub(crate) fn is_cut(&self, view: View) -> bool {
        self.bytes.len() > SHOWN_BYTES_MAX && matches!(view, View::Text | View::Hex)
    }

    pub(crate) fn show(&self, view: View) -> String {
        self.show_part(view, &self.bytes[..self.bytes.len().min(SHOWN_BYTES_MAX)])
    }

    pub(super) fn show_all(&self, view: View) -> String {
        self.show_part(view, self.bytes)
    }

    fn show_part(&self, view: View, part: &[u8]) -> String {
        let formatted = match view {
            View::Json => self.document.as_ref().and_then(Node::json),
            View::Yaml => self.document.as_ref().and_then(Node::yaml),
            View::Hex => return dump(part),
            View::Text => None,
        };
        visible(formatted.as_ref().map_or(part, String::as_bytes))
    }
}

/// How an edit has broken the format of a value.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Damage {
    /// With the error of the parser.
    Json(String),
    Kubernetes,
}

impl Damage {
    /// A new value counts as JSON if the old one was, or if it begins like an object.
    pub(crate) fn find(old: &[u8], new: &[u8]) -> Option<Damage> {
        if kubernetes::decode(old).is_some() || new.starts_with(kubernetes::MAGIC) {
            return kubernetes::decode(new).is_none().then_some(Damage::Kubernetes);
        }
        let parse = |bytes| serde_json::from_slice::<IgnoredAny>(bytes);
        let was_json = matches!(old.trim_ascii_start(), [b'{' | b'[', ..]) && parse(old).is_ok();
        let mut start = new.iter().filter(|byte| !byte.is_ascii_whitespace() && **byte != b'[');
        let is_object = [start.next(), start.next()] == [Some(&b'{'), Some(&b'"')];
        let error = (was_json || is_object).then(|| parse(new).err())??;
        Some(Damage::Json(error.to_string()))
    }
}

/// Lines of text, in which invalid bytes and hidden characters are escaped.
pub(crate) fn visible(bytes: &[u8]) -> String {
    escape_except(bytes, |character| "\n\t\\".contains(character))
}

/// The beginning, in one line. Of an object of Kubernetes it has the kind and the name, and of a Secret never more.
pub(crate) fn preview(bytes: &[u8]) -> String {
    match (kubernetes::kind(bytes), kubernetes::name(bytes)) {
        (Some(kind), Some(name)) => beginning(format!("{kind} {name}").as_bytes()),
        _ if secret::is_secret(bytes) => "Secret".to_owned(),
        _ => beginning(bytes),
    }
}

fn beginning(bytes: &[u8]) -> String {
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

    /// The notation in which to show a value after the visitor has chosen this one; `None` if the value is no text.
    pub(crate) fn fitting(self, bytes: &[u8]) -> Option<Notation> {
        match Notation::of(bytes) {
            _ if self == Notation::Hex => Some(self),
            Notation::Hex => None,
            // Otherwise the ends of its lines would change.
            own if bytes.contains(&b'\n') => Some(own),
            _ => Some(self),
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

#[test]
fn only_text_is_converted_to_text() {
    use Notation::{CrLf, Hex, Lf};
    let values: [&[u8]; 4] = [b"a", b"a\nb", b"a\r\nb", b"\xff"];
    assert_eq!(values.map(|it| CrLf.fitting(it)), [Some(CrLf), Some(Lf), Some(CrLf), None]);
    assert_eq!(values.map(|it| Hex.fitting(it)), [Some(Hex); 4]);
}

#[test]
fn an_edit_that_breaks_the_format_is_found() {
    let is_broken = |old: &str, new: &str| Damage::find(old.as_bytes(), new.as_bytes()).is_some();
    let large = format!("[{}1]", "1,".repeat(SHOWN_BYTES_MAX));
    assert!(is_broken("[1, 2]", "[1 2]") && is_broken("{}", "") && is_broken(&large, &large[1..]));
    assert!(is_broken("", "{ \"a\": 1,}") && is_broken("text", "[{\"a\"}]"));
    assert!(!is_broken("{}", "[]") && !is_broken("5", "five") && !is_broken("", "[section]"));
    let pod = kubernetes::examples::object("v1", "Pod", &[b"\x0a\x00"]);
    assert_eq!(Damage::find(&pod, &pod[..pod.len() - 1]), Some(Damage::Kubernetes));
    assert_eq!(Damage::find(&pod, &pod), None);
}
