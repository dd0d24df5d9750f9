//! `completion`, `man`, `version`, `options`: what the program says about itself.

use std::path::PathBuf;

use clap::Args;
use clap_complete::env::Shells;
use ctl_core::cluster::Context;
use ctl_core::failure::Failure;
use ctl_core::options::Options;
use ctl_core::output::{Text, print_json, print_line};
use serde_json::json;

use crate::complete;

/// The version of etcdctl whose commands these are.
const ETCDCTL_VERSION: &str = "3.7.5";
const API_VERSION: &str = "3.7";

/// Prints a script that completes commands, flags, keys and members in a shell.
///
/// For bash: `source <(metastorectl completion bash)`.
#[derive(Args, Debug)]
pub(crate) struct Completion {
    #[arg(value_name = "SHELL")]
    shell: Option<String>,
}

impl Completion {
    pub(crate) fn run(self, context: &Context) -> Result<(), Failure> {
        let advice = "Name your shell: bash, zsh, fish, powershell or elvish.";
        let shell = self
            .shell
            .ok_or_else(|| Failure::error("accepts 1 arg(s), received 0").advise(advice))?;
        let program = &context.program;
        if program.contains(' ') {
            let failure = Failure::error("a shell completes only a program of one word");
            let advice = "Make a link with the name `metastorectl` to this program, and call that.";
            return Err(failure.advise(advice));
        }
        let shells = Shells::builtins();
        let shell = shells
            .completer(&shell)
            .ok_or_else(|| Failure::arguments(format!("unknown shell {shell:?}")).advise(advice))?;
        // The shell calls it from any folder.
        let path = PathBuf::from(std::env::args_os().next().unwrap_or_default());
        let is_searched = path.components().count() < 2;
        let path = if is_searched { path } else { std::path::absolute(&path).unwrap_or(path) };
        let path = path.to_string_lossy();
        let mut script = Vec::new();
        shell
            .write_registration(complete::VARIABLE, program, program, &path, &mut script)
            .map_err(|error| Failure::io("write the script", &error))?;
        let mut text = Text::default();
        text.bytes(script.trim_ascii());
        text.print()
    }
}

/// Writes the manual pages of all commands to a folder.
///
/// For `man metastorectl`: `metastorectl man /usr/local/share/man/man1`.
#[derive(Args, Debug)]
pub(crate) struct Man {
    folder: PathBuf,
}

impl Man {
    pub(crate) fn run(self, definition: clap::Command) -> Result<(), Failure> {
        let folder = &self.folder;
        std::fs::create_dir_all(folder)
            .and_then(|()| clap_mangen::generate_to(definition, folder))
            .map_err(|error| Failure::io(&format!("write to {}", folder.display()), &error))
    }
}

pub(crate) fn version(context: &Context) -> Result<(), Failure> {
    let program = &context.program;
    let version = if program == "etcdctl" { ETCDCTL_VERSION } else { env!("CARGO_PKG_VERSION") };
    if context.adds_json() {
        return print_json(&json!({"version": version, "api_version": API_VERSION}));
    }
    print_line(format_args!("{program} version: {version}\nAPI version: {API_VERSION}"))
}

pub(crate) fn options() -> Result<(), Failure> {
    let mut options = Options::definition().help_template("{options}").disable_help_flag(true);
    let options = options.render_long_help();
    print_line(format_args!("The following options can be passed to any command:\n\n{options}"))
}
