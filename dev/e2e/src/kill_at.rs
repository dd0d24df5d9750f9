//! Kills a program at a chosen file operation, with the library in `kill_at.c`.

use std::path::{Path, PathBuf};
use std::process::Command;

pub fn build_library(folder: &Path) -> PathBuf {
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/src/kill_at.c");
    let library = folder.join("kill_at.so");
    let mut compiler = Command::new("cc");
    compiler.args(["-shared", "-fPIC", "-O", "-o"]).arg(&library).arg(source).arg("-ldl");
    assert!(compiler.status().expect("start the C compiler").success(), "compile {source}");
    library
}
