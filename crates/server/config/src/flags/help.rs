//! The text of `--help`: the usage and all flags.
//!
//! As in etcd, the usage goes to stderr and the flags to stdout, so that
//! `metastore --help | grep compaction` works.

use super::value::Kind;
use crate::flags::{CONTROL, Flag, GROUPS};
use crate::program::Program;

pub fn usage(program: Program) -> String {
    let name = program.name();
    format!(
        "Usage:\n\n  \
         {name} [flags]\n    Start a member.\n\n  \
         {name} --version\n    Print the version.\n\n  \
         {name} -h | --help\n    Print every flag.\n\n  \
         {name} --config-file FILE\n    \
         Start a member with the settings of a YAML or JSON file; other flags of etcd are then\n    \
         ignored, and those of MetaStore are errors.\n\n  \
         {name} setup -h\n    \
         Set up a cluster with TLS, authentication, encryption and backups.\n\n  \
         {name} config check | config show [flags]\n    \
         Check the settings without a start, or print all of them with their sources.\n\n  \
         {name} preflight [flags]\n    \
         Check whether MetaStore can take over the etcd with these flags, which may be running.\n\n  \
         {name} snapshot -h | hashkv -h | import -h\n    \
         Describe or restore a snapshot, or copy the data of etcd.\n\n  \
         {name} ctl -h\n    Read and write keys, and look after a cluster. \
         A link `metastorectl` or `etcdctl` does the same.\n\n  \
         {name} check -h | dump-log -h | repair -h | defrag -h | lost-writes -h\n    \
         Look at the data directory of a member that does not run, save its data, or free space.\n\n\
         A flag --max-txn-ops can also be set as ETCD_MAX_TXN_OPS or METASTORE_MAX_TXN_OPS.\n\
         Write a duration as 90s or 30d, and a size as 500MB or 8GiB.\n"
    )
}

pub fn flag_list() -> String {
    let groups = GROUPS.iter().map(|group| section(group.title, group.flags));
    groups.chain([section("Where settings come from", CONTROL)]).collect()
}

fn section(title: &str, flags: &[Flag]) -> String {
    let entry = |Flag { name, kind, default, help, .. }: &Flag| match (kind, *default) {
        (Kind::Bool, "false") => format!("  --{name}\n    {help}\n"),
        _ => format!("  --{name} '{default}'\n    {help}\n"),
    };
    format!("\n{title}:\n{}", flags.iter().map(entry).collect::<String>())
}
