//! Tables for terminals.
//!
//! ```text
//! ┌──────┬─────────┐
//! │  ID  │ STATUS  │
//! ├──────┼─────────┤
//! │ 8e9e │ started │
//! └──────┴─────────┘
//! ```

#[derive(Debug)]
pub struct Table {
    pub columns: Vec<&'static str>,
    pub rows: Vec<Vec<String>>,
}

impl Table {
    /// The rows without borders, as in the format `simple`.
    pub fn simple(&self) -> String {
        self.rows.iter().map(|row| row.join(", ") + "\n").collect()
    }

    /// The table with centred names and right-aligned values.
    pub fn framed(&self) -> String {
        let width = |index: usize| {
            let cells = self.rows.iter().filter_map(|row| row.get(index)).map(String::as_str);
            let widths = cells.chain([self.columns[index]]).map(|cell| cell.chars().count());
            widths.max().unwrap_or(0)
        };
        let widths: Vec<usize> = (0..self.columns.len()).map(width).collect();
        let border = |left: &str, middle: &str, right: &str| {
            let dashes: Vec<String> = widths.iter().map(|width| "─".repeat(width + 2)).collect();
            format!("{left}{}{right}\n", dashes.join(middle))
        };
        let line = |cells: Vec<String>| format!("│ {} │\n", cells.join(" │ "));
        let names = self.columns.iter().zip(&widths);
        let names = names.map(|(name, width)| format!("{:^width$}", name.to_uppercase()));
        let mut text = border("┌", "┬", "┐") + &line(names.collect()) + &border("├", "┼", "┤");
        for cells in &self.rows {
            let cells = cells.iter().zip(&widths);
            text += &line(cells.map(|(cell, width)| format!("{cell:>width$}")).collect());
        }
        text + &border("└", "┴", "┘")
    }
}
