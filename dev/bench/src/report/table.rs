//! The table of a benchmark in the manual. It has no targets, and its rows do not depend on the results.

use super::units::with_commas;

#[derive(Debug, Default)]
pub(crate) struct Table {
    pub(super) cells: Vec<Cell>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Cell {
    pub(super) what: String,
    pub(super) column: String,
    pub(super) text: String,
}

impl Table {
    /// Rows and columns are in the order of their first cells, except that etcd comes first.
    pub(crate) fn markdown(&self) -> String {
        let mut columns = distinct(self.cells.iter().map(|cell| cell.column.as_str()));
        columns.sort_by_key(|column| *column != "etcd");
        let rule = "---|".repeat(columns.len() + 1);
        let mut table = format!("| what | {} |\n|{rule}\n", columns.join(" | "));
        for what in distinct(self.cells.iter().map(|cell| cell.what.as_str())) {
            let texts: Vec<&str> = columns.iter().map(|column| self.text(what, column)).collect();
            table += &format!("| {} | {} |\n", with_commas(what), texts.join(" | "));
        }
        table
    }

    fn text(&self, what: &str, column: &str) -> &str {
        let cell = self.cells.iter().find(|cell| cell.what == what && cell.column == column);
        cell.map_or("does not apply", |cell| cell.text.as_str())
    }
}

fn distinct<'a>(all: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
    let mut distinct = Vec::new();
    for text in all {
        if !distinct.contains(&text) {
            distinct.push(text);
        }
    }
    distinct
}
