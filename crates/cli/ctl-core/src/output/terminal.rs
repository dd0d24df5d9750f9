//! Writes to standard output and standard error. All output of all commands passes through here.
//!
//! Any client chooses keys, values and names, and a terminal executes their control characters. So
//! a terminal gets escapes instead of them. A pipe or a file gets every byte as it is.

use std::fmt::Display;
use std::io::{self, IsTerminal as _, Write as _};
use std::sync::LazyLock;

use conventions::progress;

use super::Text;
use super::quote::harmless;
use crate::failure::Failure;

/// Whether standard output is a terminal.
pub(super) static IS_TERMINAL: LazyLock<bool> = LazyLock::new(|| io::stdout().is_terminal());

/// Moves to the first line of a terminal, and clears it.
const CLEAR: &str = "\x1b[H\x1b[2J";

impl Text {
    pub fn print(&self) -> Result<(), Failure> {
        if *IS_TERMINAL { write(self.for_terminal().as_bytes()) } else { write(&self.bytes) }
    }

    /// Prints the text instead of all that a terminal shows.
    pub fn print_on_clear_screen(&self) -> Result<(), Failure> {
        if !*IS_TERMINAL {
            return self.print();
        }
        write(format!("{CLEAR}{}", self.for_terminal()).as_bytes())
    }

    /// Prints the text to standard error.
    pub fn say(&self) {
        let mut errors = io::stderr();
        let escaped = errors.is_terminal().then(|| self.for_terminal());
        let bytes = escaped.as_ref().map_or(self.as_bytes(), String::as_bytes);

        // Nobody is left to tell if standard error is closed.
        let _ = progress::hidden(|| errors.write_all(bytes));
    }

    /// The colours are added after the escapes, so no key can bring its own.
    fn for_terminal(&self) -> String {
        let mut text = String::new();
        let mut start = 0;

        for sign in &self.signs {
            text += &harmless(&self.bytes[start..sign.index]);
            text += &sign.change.coloured();
            start = sign.index + 1;
        }
        text + &harmless(&self.bytes[start..])
    }
}

/// Prints one line to standard error.
pub fn say(line: impl Display) {
    say_part(format_args!("{line}\n"));
}

/// Prints to standard error, and adds no line break.
pub fn say_part(text: impl Display) {
    Text::from(text.to_string().into_bytes()).say();
}

/// Writes to standard output. The end of the reader, such as `head`, is no failure of the command.
fn write(bytes: &[u8]) -> Result<(), Failure> {
    let mut output = io::stdout().lock();
    let mut write = || output.write_all(bytes).and_then(|()| output.flush());
    let written = if *IS_TERMINAL { progress::hidden(write) } else { write() };
    written.map_err(|error| match error.kind() {
        io::ErrorKind::BrokenPipe => Failure::reported(),
        _ => Failure::io("write the output", &error),
    })
}
