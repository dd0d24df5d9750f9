//! The commit that a program is built from, for `--version`.
//!
//! After a new commit, cargo compiles only the program that uses this macro. With a build script,
//! it would also compile the library and the tests of that package.

use std::path::{Path, PathBuf};
use std::process::Command;

use proc_macro::TokenStream;

/// Expands to the variable `METASTORE_GIT_SHA`, or else to the commit of the checkout.
#[proc_macro]
pub fn git_commit(_: TokenStream) -> TokenStream {
    let commit = git(&["rev-parse", "--short=12", "HEAD"]);
    let commit = commit.as_deref().unwrap_or("not recorded");

    // Cargo compiles a crate again when a file changes that it has included.
    let include = |path: &PathBuf| format!("const _: &[u8] = include_bytes!({path:?});");
    let includes: String = files_of_head().iter().map(include).collect();

    let given = r#"option_env!("METASTORE_GIT_SHA").filter(|commit| !commit.is_empty())"#;
    format!("{{ {includes} {given}.unwrap_or({commit:?}) }}").parse().expect("it is Rust")
}

/// A commit changes the log of `HEAD`, and its branch unless that is packed.
fn files_of_head() -> Vec<PathBuf> {
    let branch = git(&["rev-parse", "--symbolic-full-name", "HEAD"]);
    let names = ["HEAD", "logs/HEAD"].into_iter().chain(branch.as_deref());
    let path = |name| Some(checkout()?.join(git(&["rev-parse", "--git-path", name])?));

    names.filter_map(path).filter(|path| path.is_file()).collect()
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).current_dir(checkout()?).output().ok()?;
    let text = String::from_utf8(output.stdout).ok().filter(|_| output.status.success())?;
    Some(text.trim().to_owned())
}

fn checkout() -> Option<PathBuf> {
    let package = std::env::var_os("CARGO_MANIFEST_DIR")?;
    let root = Path::new(&package).ancestors().nth(3)?;

    // Unpacked sources may be inside the checkout of another project.
    root.join(".git").exists().then(|| root.to_owned())
}
