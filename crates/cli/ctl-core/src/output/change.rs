//! How a key differs from before. The signs have colours on a terminal, unless the variable `NO_COLOR` is set.

use std::fmt;
use std::io::IsTerminal as _;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    New,
    Changed,
    Deleted,
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (sign, colour) = match self {
            Change::New => ('+', 32),
            Change::Changed => ('~', 33),
            Change::Deleted => ('-', 31),
        };
        match has_colours() {
            true => write!(f, "\x1b[{colour}m{sign}\x1b[0m"),
            false => write!(f, "{sign}"),
        }
    }
}

fn has_colours() -> bool {
    let is_refused = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
    std::io::stdout().is_terminal() && !is_refused
}
