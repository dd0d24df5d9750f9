//! The text of `--help`: the usage and all flags.
//!
//! As in etcd, the usage goes to stderr and the flags to stdout, so that
//! `metastore --help | grep compaction` works.

use std::fmt::Write;

use super::flags::{CONTROL, Flag, FlagSupport, GROUPS};
use super::program::Program;
use super::value::Kind;

pub fn usage(program: Program) -> String {
    let name = program.name();
    format!(
        "Usage:\n\n  \
         {name} [flags]\n    Start a member.\n\n  \
         {name} --version\n    Print the version.\n\n  \
         {name} -h | --help\n    Print every flag.\n\n  \
         {name} --config-file FILE\n    \
         Start a member with the settings of a YAML or JSON file; flags and variables are then\n    \
         ignored. Durations in the file are nanoseconds.\n\n  \
         {name} config check | config show [flags]\n    \
         Check the settings without a start, or print all of them with their sources.\n\n  \
         {name} snapshot -h | hashkv -h | import -h\n    \
         Describe or restore a snapshot, or take over the data of etcd.\n\n  \
         {name} ctl -h\n    Read and write keys, and look after a cluster. \
         A link `metastorectl` or `etcdctl` does the same.\n\n  \
         {name} check -h | dump-log -h | repair -h | defrag -h\n    \
         Look at the data directory of a member that does not run, save its data, or free space.\n\n\
         A flag --max-txn-ops can also be set as ETCD_MAX_TXN_OPS or METASTORE_MAX_TXN_OPS.\n"
    )
}

pub fn flag_list() -> String {
    let mut text = String::new();
    for group in GROUPS {
        add_group(&mut text, group.title, group.flags);
    }
    add_group(&mut text, "Where settings come from", CONTROL);
    text
}

fn add_group(text: &mut String, title: &str, flags: &[Flag]) {
    writeln!(text, "\n{title}:").expect("a string takes everything");
    for flag in flags {
        add_flag(text, flag).expect("a string takes everything");
    }
}

fn add_flag(text: &mut String, flag: &Flag) -> std::fmt::Result {
    match flag.kind {
        Kind::Bool if flag.default == "false" => writeln!(text, "  --{}", flag.name)?,
        _ => writeln!(text, "  --{} '{}'", flag.name, flag.default)?,
    }
    writeln!(text, "    {}", flag.help)?;
    match flag.support {
        FlagSupport::Warned(instead) => writeln!(text, "    (accepted with a warning: {instead})"),
        FlagSupport::Refused(why) => writeln!(text, "    (refused: {why})"),
        _ => Ok(()),
    }
}
