//! `etcdutl completion SHELL`: a script that completes the commands of etcdutl and their flags. `metastorectl` has its own.

use anyhow::Result;
use clap::{Arg, ArgAction, Command, ValueHint};
use clap_complete::{Shell, generate};

use super::arguments::{Arguments, BadArguments, Flag};
use super::{hash, migrate, restore, status};

const NAME: &str = "etcdutl";

pub(super) fn run(arguments: &Arguments) -> Result<String> {
    let shell = arguments.only_file("completion")?;
    let shell: Shell = shell.parse().map_err(|_| {
        BadArguments(format!("unknown shell {shell:?}: bash, zsh, fish, powershell or elvish"))
    })?;
    let mut script = Vec::new();
    generate(shell, &mut definition(), NAME, &mut script);
    Ok(String::from_utf8(script)?)
}

fn definition() -> Command {
    let with_file = |name, flags: &[Flag]| {
        command(name, flags).arg(Arg::new("file").value_hint(ValueHint::FilePath))
    };
    let snapshot = Command::new("snapshot")
        .subcommand(with_file("status", status::FLAGS))
        .subcommand(with_file("restore", &restore::flags()));
    let shells = Arg::new("shell").value_parser(clap::value_parser!(Shell));
    Command::new(NAME)
        .subcommand(snapshot)
        .subcommand(with_file("hashkv", hash::FLAGS))
        .subcommand(command("defrag", &[Flag::value("data-dir")]))
        .subcommand(command("migrate", migrate::FLAGS))
        .subcommand(Command::new("version"))
        .subcommand(Command::new("completion").arg(shells))
}

fn command(name: &'static str, flags: &[Flag]) -> Command {
    let flag = |flag: &Flag| {
        let action = if flag.takes_value { ArgAction::Set } else { ArgAction::SetTrue };
        let argument = Arg::new(flag.name).long(flag.name).action(action);
        if flag.takes_value { argument.value_hint(ValueHint::AnyPath) } else { argument }
    };
    Command::new(name).args(flags.iter().map(flag))
}
