//! What the command prints. With `-w json`, standard output has only results, each as an object on one line, and the rest goes to
//! standard error.

use std::fmt::Display;
use std::process::Stdio;

use ctl_core::failure::Failure;
use ctl_core::output::{print_line, say};
use serde_json::Value;

#[derive(Clone, Copy)]
pub(super) struct Report {
    pub(super) is_json: bool,
}

impl Report {
    /// Prints what the command is doing.
    pub(super) fn note(self, line: impl Display) -> Result<(), Failure> {
        if !self.is_json {
            return print_line(line);
        }
        say(line);
        Ok(())
    }

    pub(super) fn result(self, text: impl Display, object: &Value) -> Result<(), Failure> {
        if self.is_json { print_line(object) } else { print_line(text) }
    }

    /// The standard output of a program that the command runs.
    pub(super) fn child_output(self) -> Stdio {
        if self.is_json { std::io::stderr().into() } else { Stdio::inherit() }
    }
}
