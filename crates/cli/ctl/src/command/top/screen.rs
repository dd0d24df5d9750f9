//! Fits the text of `top` to the size of the terminal.

use ctl_core::output::{Table, Text};
use unicode_width::{UnicodeWidthChar as _, UnicodeWidthStr as _};

/// A pipe or a file has no limits.
#[derive(Clone, Copy)]
pub(super) struct Screen {
    width: usize,
    height: usize,
}

/// How a table gets narrower.
pub(super) struct Narrowing {
    /// For each column.
    pub(super) short_names: &'static [&'static str],
    /// The short names of the columns that may be left out, the least important first.
    pub(super) optional: &'static [&'static str],
}

impl Screen {
    /// The size that standard output has now.
    pub(super) fn measure() -> Screen {
        let size = rustix::termios::tcgetwinsize(std::io::stdout()).ok();
        // A terminal that does not know its size reports 0.
        let limit = |size: Option<u16>| size.filter(|it| *it > 0).map_or(usize::MAX, usize::from);

        Screen { width: limit(size.map(|it| it.ws_col)), height: limit(size.map(|it| it.ws_row)) }
    }

    /// The table with as many columns as fit.
    pub(super) fn table(self, mut table: Table, narrowing: &Narrowing) -> String {
        let fits = |table: &Table| table.framed().lines().all(|line| line.width() <= self.width);
        if !fits(&table) {
            table.columns = narrowing.short_names.into();
        }

        for name in narrowing.optional {
            if fits(&table) {
                break;
            }

            let index = table.columns.iter().position(|it| it == name).expect("it is a column");
            table.columns.remove(index);
            for row in &mut table.rows {
                row.remove(index);
            }
        }
        table.framed().trim_end().to_owned()
    }

    /// Leaves out what would wrap or scroll. The cursor needs the last row.
    pub(super) fn cut(self, text: &Text) -> Text {
        let whole = String::from_utf8_lossy(text.as_bytes());
        let mut cut = Text::default();

        for line in whole.split_terminator('\n').take(self.height.saturating_sub(1).max(1)) {
            let mut width = 0;
            let fitting = line.chars().take_while(|character| {
                width += character.width().unwrap_or(0);
                width <= self.width
            });
            cut.line(fitting.collect::<String>());
        }
        cut
    }
}

#[test]
fn a_wide_character_takes_two_columns() {
    let text = Text::from("日本語\nabcdef\nthird\n".as_bytes().to_vec());
    let cut = Screen { width: 5, height: 3 }.cut(&text);
    assert_eq!(cut.as_bytes(), "日本\nabcde\n".as_bytes());
}
