//! The results as a Markdown table.

use std::io::Write;

use anyhow::Result;

/// One line of the table.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Row {
    cells: Vec<String>,
    limit: String,
    /// Whether the value is within the limit, if there is one.
    kept: Option<bool>,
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
        Row { cells, limit: String::new(), kept: None }
    }

    /// The same with an upper limit, which is printed as `text`.
    pub(crate) fn limited(self, value: f64, limit: f64, text: &str) -> Row {
        Row { limit: text.to_owned(), kept: Some(value <= limit), ..self }
    }

    /// The same with a lower limit.
    pub(crate) fn at_least(self, value: f64, limit: f64, text: &str) -> Row {
        Row { limit: text.to_owned(), kept: Some(value >= limit), ..self }
    }
}

/// A Markdown table that is written line by line, so that an interrupted run has results.
pub(crate) struct Report<'a> {
    out: &'a mut dyn Write,
    missed: usize,
}

impl<'a> Report<'a> {
    pub(crate) fn new(out: &'a mut dyn Write) -> Result<Report<'a>> {
        Report::with_columns(out, &["what", "measured"])
    }

    /// A table with these columns and those of the limit.
    pub(crate) fn with_columns(out: &'a mut dyn Write, columns: &[&str]) -> Result<Report<'a>> {
        writeln!(out, "| {} | limit | kept |", columns.join(" | "))?;
        writeln!(out, "|{}", "---|".repeat(columns.len() + 2))?;
        Ok(Report { out, missed: 0 })
    }

    pub(crate) fn add(&mut self, row: &Row) -> Result<()> {
        let kept = match row.kept {
            Some(true) => "yes",
            Some(false) => "**no**",
            None => "",
        };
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
        let mut table = Vec::new();
        let mut report = Report::new(&mut table).expect("memory");
        report.add(&Row::at_most("a", 1.2, 1.2, "×", "x")).expect("memory");
        report.add(&Row::plain("b", "7 ms".into())).expect("memory");
        assert_eq!(report.missed(), 0);
        report.add(&Row::at_most("c", 1.21, 1.2, "×", "y")).expect("memory");
        assert_eq!(report.missed(), 1);
        let expected = "| what | measured | limit | kept |\n|---|---|---|---|\n\
            | a | 1.20× (x) | ≤ 1.2× | yes |\n| b | 7 ms |  |  |\n\
            | c | 1.21× (y) | ≤ 1.2× | **no** |\n";
        assert_eq!(String::from_utf8(table).expect("text"), expected);
    }
}
