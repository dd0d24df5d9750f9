//! The words after a command, in the syntax of etcd's tools: flags and files in any order.
//!
//! ```text
//! backup.db --name m1 --skip-hash-check -w=json   ─▶ file backup.db, name m1, skip-hash-check true, write-out json
//! ```

use std::collections::BTreeMap;

/// A flag of a command.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Flag {
    pub(crate) name: &'static str,
    /// Otherwise it is a switch.
    pub(crate) takes_value: bool,
}

impl Flag {
    pub(crate) const fn value(name: &'static str) -> Flag {
        Flag { name, takes_value: true }
    }

    pub(crate) const fn switch(name: &'static str) -> Flag {
        Flag { name, takes_value: false }
    }
}

/// The command was called in a wrong way.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(crate) struct BadArguments(pub(crate) String);

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Arguments {
    files: Vec<String>,
    values: BTreeMap<&'static str, String>,
}

impl Arguments {
    pub(crate) fn parse(words: &[&str], flags: &[Flag]) -> Result<Arguments, BadArguments> {
        let mut arguments = Arguments::default();
        let mut words = words.iter();
        while let Some(word) = words.next() {
            let Some(body) = word.strip_prefix("--").or_else(|| word.strip_prefix('-')) else {
                arguments.files.push((*word).to_owned());
                continue;
            };
            let (name, inline) = match body.split_once('=') {
                Some((name, value)) => (name, Some(value)),
                None => (body, None),
            };
            let name = if name == "w" { "write-out" } else { name };
            let flag = flags.iter().find(|flag| flag.name == name);
            let flag = flag.ok_or_else(|| BadArguments(format!("unknown flag: --{name}")))?;
            let value = match (inline, flag.takes_value) {
                (Some(value), _) => value,
                (None, false) => "true",
                (None, true) => words
                    .next()
                    .ok_or_else(|| BadArguments(format!("flag needs an argument: --{name}")))?,
            };
            if !flag.takes_value && !["true", "false"].contains(&value) {
                return Err(BadArguments(format!("--{name} is true or false, not {value:?}")));
            }
            arguments.values.insert(flag.name, value.to_owned());
        }
        Ok(arguments)
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(String::as_str)
    }

    pub(crate) fn is_on(&self, name: &str) -> bool {
        self.get(name) == Some("true")
    }

    pub(crate) fn files(&self) -> &[String] {
        &self.files
    }

    pub(crate) fn only_file(&self, command: &str) -> Result<&str, BadArguments> {
        match &self.files[..] {
            [file] => Ok(file),
            _ => Err(BadArguments(format!("{command} requires exactly one argument"))),
        }
    }

    pub(crate) fn refuse_files(&self) -> Result<(), BadArguments> {
        match self.files.first() {
            Some(file) => Err(BadArguments(format!("{file:?} is not a flag"))),
            None => Ok(()),
        }
    }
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
    let flags = [Flag::value("name"), Flag::value("write-out"), Flag::switch("force")];
    let parse = |line: &str| {
        let words: Vec<&str> = line.split_whitespace().collect();
        Arguments::parse(&words, &flags)
    };
    let arguments = parse("--name a file -w json --force").expect("valid");
    assert_eq!(arguments.only_file("it"), Ok("file"));
    assert_eq!((arguments.get("name"), arguments.get("write-out")), (Some("a"), Some("json")));
    assert!(arguments.is_on("force") && !parse("--force=false").expect("valid").is_on("force"));
    for (line, message) in [
        ("--bogus", "unknown flag: --bogus"),
        ("--name", "flag needs an argument: --name"),
        ("--force=x", "--force is true or false, not \"x\""),
    ] {
        assert_eq!(parse(line), Err(BadArguments(message.to_owned())));
    }
    let two = parse("a b").expect("valid").only_file("snapshot status").map(str::to_owned);
    let message = "snapshot status requires exactly one argument";
    assert_eq!(two, Err(BadArguments(message.to_owned())));
}
