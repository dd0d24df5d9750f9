//! The commands and their flags, in the syntax of etcd's tools: flags and files in any order.
//!
//! ```text
//! backup.db -name m1 --skip-hash-check -w=json   ─▶ file backup.db, name m1, skip-hash-check true, write-out json
//! ```
//!
//! One clap definition decides which flags are accepted and what a shell completes. The parser of clap is not used: it
//! rejects a long flag with one dash, and a value for a switch.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::str::FromStr;

use anyhow::Result;
use clap::{Arg, ArgAction, Command, ValueHint};
use clap_complete::{Shell, generate};
use config::{Config, ConfigError, Loaded, StoreTimeouts};
use state::Revision;
use state::catalog::DEFAULT_NAME;
use storage::restore::Digest;

/// The flags that give a key. They mean the same to the server.
pub(crate) const KEY_FLAGS: [&str; 2] = ["encryption-key-file", "encryption-key-command"];

/// The flags of a restore that say who the new member is. They mean the same to the server.
pub(crate) const MEMBER_FLAGS: [&str; 8] = [
    "name",
    "data-dir",
    "wal-dir",
    "initial-cluster",
    "initial-cluster-token",
    "initial-advertise-peer-urls",
    "engine",
    "max-memory-bytes",
];

/// The flag of a restore that keeps `initial-cluster-token` out of the list of processes.
pub(crate) const TOKEN_FILE_FLAG: &str = "initial-cluster-token-file";

/// The flags that choose a state in a store of scheduled backups.
pub(crate) const STORE_FLAGS: [&str; 4] = ["revision", "time", "branch", "from-cluster"];

/// The flags whose values are keys of the store, and may be any bytes.
const BYTES_FLAGS: [&str; 2] = ["key", "prefix"];

/// The flag that names tenants, separated by commas. If it is repeated, all of them count.
const SKIP_FLAG: &str = "skip-keyspace";

/// All commands. Some of their flags have no effect, and are accepted for scripts that were written for etcdutl:
/// there is no file to map or to wait for, and names of backups are not encrypted.
fn definition() -> Command {
    let command = |name, flags: &[&[&'static str]], switches: &[&'static str]| {
        let flags = flags.concat().into_iter().map(|name| Arg::new(name).long(name));
        let switches = switches.iter().map(|name| Arg::new(name).long(name));
        Command::new(name)
            .args(flags.map(|flag| flag.action(ArgAction::Set).value_hint(ValueHint::AnyPath)))
            .args(switches.map(|switch| switch.action(ArgAction::SetTrue)))
    };
    let file = Arg::new("file").value_hint(ValueHint::FilePath);
    let (common, keys, s3) = (&["write-out", "timeout"], &KEY_FLAGS, &StoreTimeouts::FLAGS);
    let restore = |name| {
        let sources = &["from-snapshot", "from-data-dir", "from-wal-dir"];
        let others = &[SKIP_FLAG, TOKEN_FILE_FLAG, "bump-revision", "initial-memory-map-size"];
        let switches = &["dry-run", "skip-hash-check", "skip-existing", "mark-compacted", "follow"];
        command(name, &[sources, &STORE_FLAGS, others, common, &MEMBER_FLAGS, keys, s3], switches)
    };
    let offline = |name| command(name, &[&["data-dir", "from"], common, keys], &[]);
    let of_keyspace = |name, own: &[&'static str]| {
        let flags = &["keyspace", "write-out"];
        command(name, &[own, flags, &STORE_FLAGS, keys, s3], &["skip-hash-check"])
    };
    let snapshot = Command::new("snapshot")
        .subcommand(of_keyspace("export", &[]).arg(file.clone().num_args(2)))
        .subcommand(of_keyspace("keys", &BYTES_FLAGS).arg(&file))
        .subcommand(command("status", &[&["keyspace"], common, keys], &[]).arg(&file))
        .subcommand(restore("restore").arg(&file))
        .subcommand(command("list", &[&["from-cluster", "write-out"], keys, s3], &[]).arg(&file));
    let shell = Arg::new("shell").value_parser(clap::value_parser!(Shell));
    Command::new("etcdutl")
        .subcommand(snapshot)
        .subcommand(command("hashkv", &[&["rev", "keyspace"], common, keys], &[]).arg(&file))
        .subcommand(restore("import"))
        .subcommands(["check", "dump-log", "defrag", "lost-writes"].map(offline))
        .subcommand(offline("repair").arg(&file))
        .subcommand(command("migrate", &[&["data-dir", "target-version"], common], &["force"]))
        .subcommand(Command::new("version"))
        .subcommand(Command::new("completion").arg(shell))
}

/// `etcdutl completion SHELL`: a script that completes the commands and their flags. `metastorectl` has its own.
pub(crate) fn completion(arguments: &Arguments) -> Result<String> {
    let shell = arguments.only_file("completion")?;
    let shell: Shell = shell.parse().map_err(|_| {
        BadArguments(format!("unknown shell {shell:?}: bash, zsh, fish, powershell or elvish"))
    })?;
    let mut script = Vec::new();
    generate(shell, &mut definition(), "etcdutl", &mut script);
    Ok(String::from_utf8(script)?)
}

/// Whether a word is `-h` or `--help`, and not a key of this name.
pub(crate) fn asks_for_help(words: &[&str]) -> bool {
    let mut words = words.iter();
    while let Some(word) = words.next() {
        if ["-h", "--help"].contains(word) {
            return true;
        }
        if word.starts_with('-') && BYTES_FLAGS.contains(&word.trim_start_matches('-')) {
            words.next();
        }
    }
    false
}

/// The command was called in a wrong way.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(crate) struct BadArguments(pub(crate) String);

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Arguments {
    files: Vec<String>,
    values: BTreeMap<String, String>,
    /// The values of the [`BYTES_FLAGS`].
    bytes: BTreeMap<String, Vec<u8>>,
}

impl Arguments {
    /// Parses a command line that begins with the name of its command.
    pub(crate) fn parse(words: &[impl AsRef<OsStr>]) -> Result<Arguments, BadArguments> {
        let (mut command, mut words) = (&definition(), words.iter().map(AsRef::as_ref).peekable());
        while let Some(inner) = words.peek().and_then(|word| command.find_subcommand(word)) {
            command = inner;
            words.next();
        }
        let (mut arguments, mut words) = (Arguments::default(), words.map(OsStr::as_bytes));
        while let Some(word) = words.next() {
            let Some(body) = word.strip_prefix(b"--").or_else(|| word.strip_prefix(b"-")) else {
                arguments.files.push(text(word)?.to_owned());
                continue;
            };
            let mut parts = body.splitn(2, |byte| *byte == b'=');
            let (name, inline) = (text(parts.next().unwrap_or_default())?, parts.next());
            let name = if name == "w" { "write-out" } else { name };
            let flag = command.get_arguments().find(|flag| flag.get_long() == Some(name));
            let flag = flag.ok_or_else(|| BadArguments(format!("unknown flag: --{name}")))?;
            let takes_value = flag.get_action().takes_values();
            let value = match (inline, takes_value) {
                (Some(value), _) => value,
                (None, false) => b"true",
                (None, true) => words
                    .next()
                    .ok_or_else(|| BadArguments(format!("flag needs an argument: --{name}")))?,
            };
            if BYTES_FLAGS.contains(&name) {
                arguments.bytes.insert(name.to_owned(), value.to_vec());
                continue;
            }
            let value = text(value)?;
            if !takes_value && !["true", "false"].contains(&value) {
                return Err(BadArguments(format!("--{name} is true or false, not {value:?}")));
            }
            let value = match arguments.get(name) {
                Some(earlier) if name == SKIP_FLAG => format!("{earlier},{value}"),
                _ => value.to_owned(),
            };
            arguments.values.insert(name.to_owned(), value);
        }
        Ok(arguments)
    }

    pub(crate) fn bytes(&self, name: &str) -> Option<&[u8]> {
        self.bytes.get(name).map(Vec::as_slice)
    }

    /// The value of `--revision`.
    pub(crate) fn revision(&self) -> Result<Option<Revision>, BadArguments> {
        let Some(text) = self.get("revision") else { return Ok(None) };
        match text.parse() {
            Ok(revision) if revision > 0 => Ok(Some(Revision(revision))),
            _ => Err(BadArguments(format!("--revision is a number, not {text:?}"))),
        }
    }

    /// The tenants that a restore leaves out.
    pub(crate) fn skipped_keyspaces(&self) -> Result<BTreeSet<&str>, BadArguments> {
        let names = self.get(SKIP_FLAG).unwrap_or_default().split(',');
        let names: BTreeSet<&str> = names.filter(|name| !name.is_empty()).collect();
        if names.contains(DEFAULT_NAME) {
            return Err(BadArguments(format!(
                "--{SKIP_FLAG} cannot leave out default: `metastore snapshot export` saves a tenant without it"
            )));
        }
        Ok(names)
    }

    pub(crate) fn wants_json(&self) -> bool {
        self.get("write-out") == Some("json")
    }

    /// Whether a file must end with its SHA-256.
    pub(crate) fn digest(&self) -> Digest {
        if self.is_on("skip-hash-check") { Digest::Ignored } else { Digest::Required }
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(String::as_str)
    }

    /// The value of a flag that is 0 by default. `what` describes it in an error.
    pub(crate) fn number<N: FromStr>(&self, name: &str, what: &str) -> Result<N, BadArguments> {
        let text = self.get(name).unwrap_or("0");
        text.parse().map_err(|_| BadArguments(format!("--{name} is {what}, not {text:?}")))
    }

    /// The configuration of a member that gets the values of these flags, and the `others`.
    pub(crate) fn config(&self, names: &[&str], others: &[&str]) -> Result<Loaded, ConfigError> {
        let given = names.iter().filter_map(|name| Some(format!("--{name}={}", self.get(name)?)));
        let given: Vec<String> = given.collect();
        let words = given.iter().map(String::as_str).chain(others.iter().copied());
        Config::from_flags(&words.collect::<Vec<_>>())
    }

    pub(crate) fn is_on(&self, name: &str) -> bool {
        self.get(name) == Some("true")
    }

    pub(crate) fn files(&self) -> &[String] {
        &self.files
    }

    pub(crate) fn only_file(&self, command: &str) -> Result<&str, BadArguments> {
        let name = match command {
            "completion" => "SHELL",
            "snapshot list" => "STORE",
            _ => "FILE",
        };
        match &self.files[..] {
            [file] => Ok(file),
            _ => Err(BadArguments(format!("{command} requires exactly one argument: {name}"))),
        }
    }

    pub(crate) fn refuse_files(&self) -> Result<(), BadArguments> {
        match self.files.first() {
            Some(file) => Err(BadArguments(format!("{file:?} is not a flag"))),
            None => Ok(()),
        }
    }
}

fn text(word: &[u8]) -> Result<&str, BadArguments> {
    str::from_utf8(word)
        .map_err(|_| BadArguments(format!("\"{}\" is not UTF-8", word.escape_ascii())))
}

/// Flags that `etcdutl` also accepts before the command. All of them have a value.
const GLOBAL: [&str; 3] = ["-w", "--write-out", "--timeout"];

/// Moves flags before the command to the end: `--write-out=table snapshot status FILE`.
pub fn command_first(mut words: Vec<String>) -> Vec<String> {
    let mut length = 0;
    while let Some(word) = words.get(length) {
        let name = word.split('=').next().unwrap_or_default();
        if !GLOBAL.contains(&name) {
            break;
        }
        length += if name == word { 2 } else { 1 };
    }
    let length = length.min(words.len());
    words.rotate_left(length);
    words
}

#[test]
fn flags_before_the_command_are_accepted() {
    for (line, expected) in [
        ("--write-out=table --timeout 1s hashkv a", "hashkv a --write-out=table --timeout 1s"),
        ("hashkv a -w json", "hashkv a -w json"),
        ("-w", "-w"),
    ] {
        let words = command_first(line.split(' ').map(str::to_owned).collect());
        assert_eq!(words.join(" "), expected);
    }
}

#[test]
fn flags_and_files_come_in_any_order() {
    let parse = |line: &str| {
        let words: Vec<&str> = ["import"].into_iter().chain(line.split_whitespace()).collect();
        Arguments::parse(&words)
    };
    let arguments = parse("-name a file -w json --follow").expect("valid");
    assert_eq!(arguments.only_file("it"), Ok("file"));
    assert_eq!((arguments.get("name"), arguments.get("write-out")), (Some("a"), Some("json")));
    assert!(arguments.is_on("follow") && !parse("--follow=false").expect("valid").is_on("follow"));
    for (line, message) in [
        ("--bogus", "unknown flag: --bogus"),
        ("--name", "flag needs an argument: --name"),
        ("--follow=x", "--follow is true or false, not \"x\""),
    ] {
        assert_eq!(parse(line), Err(BadArguments(message.to_owned())));
    }
    let two = parse("a b").expect("valid").only_file("snapshot status").map(str::to_owned);
    let message = "snapshot status requires exactly one argument: FILE";
    assert_eq!(two, Err(BadArguments(message.to_owned())));
}

#[test]
fn only_keys_may_be_any_bytes() {
    let parse = |words: &[&[u8]]| {
        let words = [&b"snapshot"[..], b"keys"].into_iter().chain(words.iter().copied());
        Arguments::parse(&words.map(OsStr::from_bytes).collect::<Vec<_>>())
    };
    let arguments = parse(&[b"--key=\xff=", b"--prefix", b"-\xfe"]).expect("valid");
    assert_eq!(arguments.bytes("key"), Some(&b"\xff="[..]));
    assert_eq!(arguments.bytes("prefix"), Some(&b"-\xfe"[..]));
    assert_eq!(parse(&[b"--time=\xff"]), Err(BadArguments(r#""\xff" is not UTF-8"#.to_owned())));
    assert!(!asks_for_help(&["--key", "-h"]) && asks_for_help(&["--key", "a", "-h"]));
}

#[test]
fn the_definition_is_consistent() {
    definition().debug_assert();
}
