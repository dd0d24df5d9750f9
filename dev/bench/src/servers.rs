//! The servers of a comparison, and the options that all comparisons have.

use std::io::Write;
use std::path::PathBuf;
use std::str::FromStr;

use anyhow::{Context as _, Result, ensure};
use tempfile::TempDir;

use crate::process::{Program, folder, load_average};

#[derive(clap::Args, Clone, Debug)]
pub(crate) struct Servers {
    /// A server as NAME=COMMAND, where the command may have flags; can be repeated
    #[arg(long = "server", value_name = "SERVER", required = true)]
    pub(crate) compared: Vec<Subject>,
    /// The reference server
    #[arg(long = "beside", value_name = "SERVER")]
    pub(crate) reference: Option<Subject>,
    /// Folder for the data; the default is that for temporary files
    #[arg(long)]
    dir: Option<PathBuf>,
    /// Exit with 0 even if a limit is exceeded
    #[arg(long)]
    report_only: bool,
}

/// A server and its name in the table.
#[derive(Clone, Debug)]
pub(crate) struct Subject {
    pub(crate) name: String,
    pub(crate) program: Program,
}

impl Servers {
    /// All servers, the reference first.
    pub(crate) fn all(&self) -> impl Iterator<Item = &Subject> {
        self.reference.iter().chain(&self.compared)
    }

    pub(crate) fn is_reference(&self, subject: &Subject) -> bool {
        self.reference.as_ref().is_some_and(|reference| std::ptr::eq(reference, subject))
    }

    /// A new folder for data. It is removed when dropped.
    pub(crate) fn folder(&self) -> Result<TempDir> {
        folder(self.dir.as_deref())
    }

    /// Ends the table.
    ///
    /// # Errors
    /// Limits were missed, and `--report-only` was not given.
    pub(crate) fn finish(&self, missed: usize, out: &mut dyn Write) -> Result<()> {
        writeln!(out, "\nload average after: {}", load_average())?;
        ensure!(missed == 0 || self.report_only, "limits missed: {missed}");
        Ok(())
    }
}

impl FromStr for Subject {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Subject> {
        let (name, program) = text.split_once('=').context("NAME=COMMAND is expected")?;
        ensure!(!name.is_empty() && !name.contains(['/', ' ']), "{name:?} is not a valid name");
        Ok(Subject { name: name.to_owned(), program: program.parse()? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_has_a_name_and_a_command() {
        let subject: Subject = "a=bin/b --engine=rocksdb".parse().expect("a server");
        assert_eq!(subject.name, "a");
        assert!(subject.program.is_rocksdb());
        for text in ["bin/b", "=bin/b", "bin/b --engine=rocksdb", "a="] {
            assert!(text.parse::<Subject>().is_err(), "{text}");
        }
    }
}
