//! The formats in which answers are printed.
//!
//! | `--write-out` | what |
//! |---|---|
//! | `simple` | for people and shell scripts; each command has its own lines |
//! | `fields` | one `"Name" : value` a line |
//! | `json` | the whole answer; keys and values in base64 |
//! | `protobuf` | the message of the protocol |
//! | `table` | members and endpoints |
//!
//! A command knows the formats `simple` and `fields` of its answer, and leaves the others to [`Output::message`], which prints
//! or refuses them.

mod change;
pub mod json;
mod key_values;
mod quote;
mod terminal;
mod value;

use std::fmt::Display;
use std::io::Write as _;

use metastore_proto::etcdserverpb as pb;
use prost::Message;

use crate::failure::{Exit, Failure};
pub use change::Change;
pub use conventions::progress::{Progress, Unit};
pub use conventions::{Table, size};
use json::Named;
pub(crate) use quote::ESCAPES;
pub use quote::{printable, quoted, shown, shown_bytes, shown_json};
pub use terminal::{say, say_part};
pub use value::inline_value;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Simple,
    Json,
    /// For `watch --json-lines`.
    JsonLines,
    Fields,
    Protobuf,
    Table,
}

/// How to print.
#[derive(Clone, Copy, Debug)]
pub struct Output {
    pub format: Format,
    /// Ids, and in simple format keys and values, in hexadecimal digits.
    pub hex: bool,
}

impl Output {
    pub fn new(format: &str, hex: bool) -> Result<Output, Failure> {
        let format = match format {
            "simple" => Format::Simple,
            "json" => Format::Json,
            "fields" => Format::Fields,
            "protobuf" => Format::Protobuf,
            "table" => Format::Table,
            _ => {
                let failure = Failure::new(Exit::BadFeature, "unsupported output format");
                return Err(failure.advise("Use simple, json, fields, protobuf or table."));
            }
        };
        Ok(Output { format, hex })
    }

    /// Prints a message in the formats that are the same for all messages.
    pub fn message(self, message: &impl Named) -> Result<(), Failure> {
        match self.format {
            Format::Json => print_line(json::message(message, false)),
            Format::Protobuf => Text::from(message.encode_to_vec()).print(),
            _ => Err(self.unsupported()),
        }
    }

    /// Prints an answer with the lines that one of the functions adds. In the format `fields`, they follow its header.
    pub fn answer(
        self,
        answer: &impl Named,
        simple: impl FnOnce(&mut Text),
        fields: impl FnOnce(&mut Text),
    ) -> Result<(), Failure> {
        let mut text = Text::default();
        match self.format {
            Format::Simple => simple(&mut text),
            Format::Fields => {
                text.header(header(answer).as_ref(), self.hex);
                fields(&mut text);
            }
            _ => return self.message(answer),
        }
        text.print()
    }

    /// Prints an answer that does not have the format `fields`. In simple format it is this line.
    pub fn line(self, answer: &impl Named, line: impl Display) -> Result<(), Failure> {
        if self.format == Format::Simple { print_line(line) } else { self.message(answer) }
    }

    /// Prints a table in the formats `simple` and `table`.
    pub fn table(self, table: &Table) -> Result<(), Failure> {
        // The widths of the columns must include the escapes.
        let shown_row = |row: &Vec<String>| {
            row.iter().map(|cell| shown(cell.as_bytes()).into_owned()).collect()
        };
        let rows = table.rows.iter().map(shown_row).collect();
        let table = Table { columns: table.columns.clone(), rows };

        match self.format {
            Format::Simple => Text::from(table.simple().into_bytes()).print(),
            Format::Table => Text::from(table.framed().into_bytes()).print(),
            _ => Err(self.unsupported()),
        }
    }

    pub fn unsupported(self) -> Failure {
        let format = match self.format {
            Format::Simple => "simple",
            Format::Json => "json",
            Format::JsonLines => "json-lines",
            Format::Fields => "fields",
            Format::Protobuf => "protobuf",
            Format::Table => "table",
        };
        Failure::new(Exit::BadFeature, format!("{format} not supported as output format"))
    }
}

/// The header of an answer: the first field of all of them.
pub fn header(answer: &impl Message) -> Option<pb::ResponseHeader> {
    // This answer has no other field.
    let answer = pb::AuthEnableResponse::decode(answer.encode_to_vec().as_slice());
    answer.expect("it was encoded just now").header
}

/// Prints one line, whatever the output format is.
pub fn print_line(line: impl Display) -> Result<(), Failure> {
    Text::from(format!("{line}\n").into_bytes()).print()
}

/// Prints one line of JSON.
pub fn print_json(value: &serde_json::Value) -> Result<(), Failure> {
    print_line(shown_json(value.to_string()))
}

/// Text for standard output. Keys and values may be any bytes.
#[derive(Debug, Default)]
pub struct Text {
    bytes: Vec<u8>,
    signs: Vec<Sign>,
}

/// A byte of a [`Text`] that has a colour on a terminal.
#[derive(Debug)]
struct Sign {
    index: usize,
    change: Change,
}

impl From<Vec<u8>> for Text {
    fn from(bytes: Vec<u8>) -> Text {
        Text { bytes, signs: Vec::new() }
    }
}

impl Text {
    pub fn line(&mut self, line: impl Display) {
        writeln!(self.bytes, "{line}").expect("a vector can be written");
    }

    pub fn bytes(&mut self, line: &[u8]) {
        self.bytes.extend_from_slice(line);
        self.bytes.push(b'\n');
    }

    /// A line with a key or a name, which stays one line on a terminal: see [`shown`].
    pub fn key(&mut self, key: &[u8]) {
        if *terminal::IS_TERMINAL { self.line(shown(key)) } else { self.bytes(key) }
    }

    /// A line that begins with the sign of a change.
    pub fn change(&mut self, change: Change, rest: impl Display) {
        self.signs.push(Sign { index: self.bytes.len(), change });
        self.bytes.push(change.sign());
        self.line(format_args!(" {rest}"));
    }

    /// A line of the format `fields`.
    pub fn field(&mut self, name: &str, value: impl Display) {
        self.line(format_args!("\"{name}\" : {value}"));
    }

    pub fn header(&mut self, header: Option<&pb::ResponseHeader>, hex: bool) {
        let header = header.cloned().unwrap_or_default();
        self.field("ClusterID", id(header.cluster_id, hex));
        self.field("MemberID", id(header.member_id, hex));
        if header.revision > 0 {
            self.field("Revision", header.revision);
        }
        self.field("RaftTerm", header.raft_term);
    }

    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }
}

/// The id of a cluster or a member.
pub fn id(id: u64, hex: bool) -> String {
    if hex { format!("{id:x}") } else { id.to_string() }
}

/// The id of a lease.
pub fn lease_id(id: i64, hex: bool) -> String {
    if hex { format!("{id:016x}") } else { id.to_string() }
}

/// A list as Go prints it.
pub fn list(items: impl IntoIterator<Item = impl Display>) -> String {
    let items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    format!("[{}]", items.join(" "))
}
