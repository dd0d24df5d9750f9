//! Builds the libraries that make file operations fail in a process.

use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;

use crate::machine;

/// The name of a C file in this directory.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Library(&'static str);

pub(crate) const IO_ERRORS: Library = Library("io_errors");
pub(crate) const BAD_BLOCKS: Library = Library("bad_blocks");

impl Library {
    /// It is beside the test program, because shared memory is often mounted with `noexec`.
    pub(crate) fn path(self) -> Result<PathBuf> {
        Ok(std::env::current_exe()?.with_extension(format!("{}.so", self.0)))
    }

    /// Replaces the library atomically, because other processes may be loading it.
    pub(crate) fn build(self) -> Result<()> {
        let source = format!("{}/src/{}.c", env!("CARGO_MANIFEST_DIR"), self.0);
        let library = self.path()?;
        let built = tempfile::NamedTempFile::new_in(library.with_file_name(""))?.into_temp_path();

        machine::run(
            Command::new("cc").args(["-shared", "-fPIC", &source, "-ldl", "-o"]).arg(&built),
        )?;
        Ok(built.persist(library)?)
    }
}

#[test]
fn a_read_fails_at_a_bad_block() -> Result<()> {
    BAD_BLOCKS.build()?;
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, [b"before", crate::fault::BAD_BLOCK, b"after"].concat())?;

    let mut dd = Command::new("dd");
    dd.arg(format!("if={}", file.path().display())).env("LD_PRELOAD", BAD_BLOCKS.path()?);
    let output = dd.output()?;

    assert_eq!(output.stdout, b"before");
    assert!(!output.status.success());
    Ok(())
}
