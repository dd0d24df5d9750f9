//! The results as a Markdown table with their targets. A row also carries the figures that the manual shows of it.

mod table;
pub(crate) mod units;

use std::io::Write;

use anyhow::Result;

use table::Cell;
pub(crate) use table::Table;

/// One line of the table.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Row {
    cells: Vec<String>,
    limit: String,
    /// Whether the value is within the limit, if there is one.
    kept: Option<bool>,
    /// What the manual shows of this row.
    shown: Vec<Cell>,
}

impl Row {
    /// A row without a limit.
    pub(crate) fn plain(what: &str, measured: String) -> Row {
        Row::of(vec![what.to_owned(), measured])
    }

    /// A row with an upper limit.
    pub(crate) fn at_most(what: &str, value: f64, limit: f64, unit: &str, detail: &str) -> Row {
        let measured = format!("{value:.2}{unit} ({detail})");
        Row::plain(what, measured).limited(value, limit, &format!("≤ {limit}{unit}"))
    }

    /// A row with any cells and without a limit.
    pub(crate) fn of(cells: Vec<String>) -> Row {
        Row { cells, limit: String::new(), kept: None, shown: Vec::new() }
    }

    /// The same with an upper limit, which is printed as `text`.
    pub(crate) fn limited(self, value: f64, limit: f64, text: &str) -> Row {
        Row { limit: text.to_owned(), kept: Some(value <= limit), ..self }
    }

    /// The same with a lower limit.
    pub(crate) fn at_least(self, value: f64, limit: f64, text: &str) -> Row {
        Row { limit: text.to_owned(), kept: Some(value >= limit), ..self }
    }

    /// The same with a figure for the manual, under the name of this row.
    pub(crate) fn shown(self, text: String) -> Row {
        let what = self.cells[0].clone();
        self.shown_as(&what, text)
    }

    /// Like [`shown`](Self::shown). The condition must not depend on a result.
    pub(crate) fn shown_if(self, is_shown: bool, text: String) -> Row {
        if is_shown { self.shown(text) } else { self }
    }

    /// The same with a figure for the manual, under another name.
    pub(crate) fn shown_as(self, what: &str, text: String) -> Row {
        self.shown_in(what, "result", text)
    }

    /// The same with a figure for a table of the manual that has several columns.
    pub(crate) fn shown_in(mut self, what: &str, column: &str, text: String) -> Row {
        self.shown.push(Cell { what: what.to_owned(), column: column.to_owned(), text });
        self
    }
}

/// A Markdown table that is written line by line, so that an interrupted run has results.
pub(crate) struct Report<'a> {
    out: &'a mut dyn Write,
    table: &'a mut Table,
    missed: usize,
}

impl<'a> Report<'a> {
    pub(crate) fn new(out: &'a mut dyn Write, table: &'a mut Table) -> Result<Report<'a>> {
        Report::with_columns(out, table, &["what", "measured"])
    }

    /// A table with these columns and those of the limit.
    pub(crate) fn with_columns(
        out: &'a mut dyn Write,
        table: &'a mut Table,
        columns: &[&str],
    ) -> Result<Report<'a>> {
        writeln!(out, "| {} | limit | kept |", columns.join(" | "))?;
        writeln!(out, "|{}", "---|".repeat(columns.len() + 2))?;
        Ok(Report { out, table, missed: 0 })
    }

    pub(crate) fn add(&mut self, row: &Row) -> Result<()> {
        let kept = match row.kept {
            Some(true) => "yes",
            Some(false) => "**no**",
            None => "",
        };
        self.table.cells.extend_from_slice(&row.shown);
        self.missed += usize::from(row.kept == Some(false));
        writeln!(self.out, "| {} | {} | {kept} |", row.cells.join(" | "), row.limit)?;
        Ok(self.out.flush()?)
    }

    /// The number of exceeded limits.
    pub(crate) fn missed(&self) -> usize {
        self.missed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_equal_to_the_limit_is_within_it() {
        let (mut out, mut table) = (Vec::new(), Table::default());
        let mut report = Report::new(&mut out, &mut table).expect("memory");
        report.add(&Row::at_most("a", 1.2, 1.2, "×", "x")).expect("memory");
        report.add(&Row::plain("b", "7 ms".into())).expect("memory");
        assert_eq!(report.missed(), 0);
        report.add(&Row::at_most("c", 1.21, 1.2, "×", "y")).expect("memory");
        assert_eq!(report.missed(), 1);
        let expected = "| what | measured | limit | kept |\n|---|---|---|---|\n\
            | a | 1.20× (x) | ≤ 1.2× | yes |\n| b | 7 ms |  |  |\n\
            | c | 1.21× (y) | ≤ 1.2× | **no** |\n";
        assert_eq!(String::from_utf8(out).expect("text"), expected);
    }

    #[test]
    fn the_manual_gets_only_the_shown_figures_and_no_empty_cell() {
        let (mut out, mut table) = (std::io::sink(), Table::default());
        let mut report = Report::new(&mut out, &mut table).expect("a sink");
        let missed = || Row::at_most("missed", 2.0, 1.0, " s", "");
        for row in [
            missed(),
            missed().shown_in("import", "ours", "1.0 s".to_owned()),
            missed().shown_in("1000 puts", "etcd", "3.0 s".to_owned()),
            missed().shown_in("1000 puts", "ours", "2.0 s".to_owned()),
        ] {
            report.add(&row).expect("a sink");
        }
        let expected = "| what | etcd | ours |\n|---|---|---|\n\
            | import | does not apply | 1.0 s |\n| 1,000 puts | 3.0 s | 2.0 s |\n";
        assert_eq!(table.markdown(), expected);
    }
}
