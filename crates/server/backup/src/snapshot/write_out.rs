//! `--write-out`: a result in the formats of etcdutl.
//!
//! ```text
//! simple   2d3a8e11, 7, 5, 25 kB, 3.7.0
//! fields   "Hash" : 758812177  …
//! ```

use std::fmt::Display;

use conventions::Table;
use serde::Serialize;
use serde_json::Value;

use crate::arguments::Arguments;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Format {
    Simple,
    Json,
    Table,
    Fields,
}

/// The command has no such format.
#[derive(Debug, thiserror::Error)]
#[error("{0} not supported as output format")]
pub(crate) struct UnsupportedFormat(String);

/// One of the values of a result.
pub(crate) struct Column {
    /// Its name in a table.
    pub(crate) title: &'static str,
    /// Its name in the format `fields`.
    pub(crate) field: &'static str,
    /// For people.
    pub(crate) text: String,
    /// In the format `fields`.
    pub(crate) value: String,
}

impl Column {
    /// A value that is the same in all formats.
    pub(crate) fn new(title: &'static str, field: &'static str, value: impl Display) -> Column {
        let value = value.to_string();
        Column { title, field, text: value.clone(), value }
    }

    /// Another text for people.
    pub(crate) fn shown_as(self, text: String) -> Column {
        Column { text, ..self }
    }
}

impl Format {
    pub(crate) fn of(arguments: &Arguments) -> Result<Format, UnsupportedFormat> {
        match arguments.get("write-out").unwrap_or("simple") {
            "simple" => Ok(Format::Simple),
            "json" => Ok(Format::Json),
            "table" => Ok(Format::Table),
            "fields" => Ok(Format::Fields),
            other => Err(UnsupportedFormat(other.to_owned())),
        }
    }

    /// The text of a result. `json` has the same values.
    pub(crate) fn text<const N: usize>(
        self,
        columns: [Column; N],
        json: &impl Serialize,
    ) -> String {
        let row = columns.iter().map(|column| column.text.clone()).collect();
        let titles = columns.iter().map(|column| column.title).collect();
        let table = Table { columns: titles, rows: vec![row] };
        match self {
            Format::Simple => table.simple(),
            Format::Json => {
                serde_json::to_string(json).expect("plain fields can be encoded") + "\n"
            }
            Format::Table => table.framed(),
            Format::Fields => {
                let line = |Column { field, value, .. }| format!("\"{field}\" : {value}\n");
                columns.map(line).concat()
            }
        }
    }
}

/// The result of a command that has only a text and JSON. Like etcdutl, such a command prints its text for all other formats.
pub(crate) struct Report {
    pub(crate) text: String,
    pub(crate) json: Value,
}

impl Report {
    pub(crate) fn output(self, arguments: &Arguments) -> String {
        if arguments.wants_json() { format!("{}\n", self.json) } else { self.text }
    }
}
