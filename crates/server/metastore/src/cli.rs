//! Decides from the command line whether to start a member or to print something and exit.
//!
//! `main` only carries out the [`Outcome`]:
//!
//! ```text
//!   metastore --version      Version
//!   metastore --bogus        Print  stderr with the usage, code 2
//!   metastore --name a       Start  with the configuration and remarks about it
//!   metastore container      Start  with the defaults of the image
//!   metastore --cert-file a  Print  stderr with the reason, code 1
//!   metastore audit verify F Print  stdout with the number of records, code 0, or the reason, code 1
//!   metastore config show    Print  stdout with all settings, code 0, or the reason, code 1
//!   metastore preflight      Print  stdout with the verdict, code 0, or 1 after an objection
//!   metastore snapshot …     Backup with the words of the command
//!   metastore check …        Offline with the words of the command
//!   metastore setup …        Setup with the words after it
//!   metastore ctl get a      Ctl  with all words: see the crate `ctl`
//!   metastore migrate …      Ctl  the same, as for `shadow`
//! ```
//!
//! Called `metastorectl`, `etcdctl` or `etcdutl`, for example by a link, the program is that tool.

mod container;
mod preflight;
mod settings;

use std::ffi::{OsStr, OsString};
use std::path::Path;

use api::audit::log::verify;
use backup::command_first;
use config::{Config, ConfigError, Loaded, Program, Request, UsageError, chain, help};
use telemetry::line;

#[derive(Debug)]
pub enum Outcome {
    Start(Program, Box<Loaded>),
    /// A command about backups, which takes long: see [`backup`].
    Backup(Vec<OsString>),
    /// A command for the data directory of a member that does not run: see [`backup::offline`].
    Offline(Vec<String>),
    /// A command of `metastorectl`, after the name of the program.
    Ctl(Vec<OsString>),
    /// See [`setup`].
    Setup(Vec<OsString>),
    /// The version, which `main` prints because only the binary knows its commit.
    Version(Program),
    Print {
        stdout: String,
        stderr: String,
        code: u8,
    },
}

impl Outcome {
    fn success(stdout: String) -> Outcome {
        Outcome::Print { stdout, stderr: String::new(), code: 0 }
    }

    fn failure(stderr: String, code: u8) -> Outcome {
        Outcome::Print { stdout: String::new(), stderr, code }
    }
}

/// Decides with the arguments and the environment of this process.
pub fn from_process() -> Outcome {
    let variables = std::env::vars_os().filter_map(|(key, value)| {
        // No flag accepts a value that is not UTF-8.
        Some((key.into_string().ok()?, value.into_string().ok()?))
    });
    decide(std::env::args_os(), &variables.collect::<Vec<_>>())
}

/// Decides with these arguments, the first of which is the program, and this environment.
pub fn decide(
    words: impl IntoIterator<Item = OsString>,
    variables: &[(String, String)],
) -> Outcome {
    let mut words = words.into_iter();
    let program = words.next().unwrap_or_default();
    let name = Path::new(&program).file_name().and_then(OsStr::to_str).unwrap_or_default();
    if ["metastorectl", "etcdctl"].contains(&name) {
        return Outcome::Ctl([program].into_iter().chain(words).collect());
    }
    let is_etcdutl = name == "etcdutl";
    let mut words = words.peekable();
    if words.next_if(|word| word == "ctl").is_some() {
        return Outcome::Ctl(["metastore ctl".into()].into_iter().chain(words).collect());
    }
    if words.next_if(|word| !is_etcdutl && word == "setup").is_some() {
        return Outcome::Setup(words.collect());
    }
    let is_tool = |word: &OsString| !is_etcdutl && (word == "migrate" || word == "shadow");
    if words.peek().is_some_and(is_tool) {
        return Outcome::Ctl(["metastore".into()].into_iter().chain(words).collect());
    }
    if words.peek().is_some_and(|word| word == "snapshot") {
        // Its words may be keys, which need not be text.
        return Outcome::Backup(words.collect());
    }
    let backup = |words: Vec<String>| Outcome::Backup(words.into_iter().map(Into::into).collect());
    let program = Program::named(&program.to_string_lossy());
    let words: Result<Vec<String>, _> = words.map(OsString::into_string).collect();
    let words = match words {
        Ok(words) if is_etcdutl => command_first(words),
        Ok(words) => words,
        Err(word) => return refuse(program, &UsageError::NotText(word).into()),
    };
    match words.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [command @ ("gateway" | "grpc-proxy"), ..] => {
            let why = "is not part of MetaStore: clients talk to the member itself";
            Outcome::failure(format!("{}: {command} {why}\n", program.name()), 1)
        }
        ["snapshot" | "import" | "hashkv", ..] => backup(words),
        ["check" | "dump-log" | "repair" | "defrag" | "lost-writes", ..] => Outcome::Offline(words),
        _ if is_etcdutl => backup(words),
        ["config", ..] => settings::run(program, &words[1..], variables),
        ["container"] => container::run(variables),
        ["preflight", ..] => preflight::run(&words[1..], variables),
        ["audit", "verify", path] => verify_audit_log(path.as_ref()),
        _ => start(program, &words, variables),
    }
}

fn start(program: Program, words: &[String], variables: &[(String, String)]) -> Outcome {
    match Request::parse(words) {
        Ok(Request::Help) => {
            Outcome::Print { stdout: help::flag_list(), stderr: help::usage(program), code: 0 }
        }
        Ok(Request::Version) => Outcome::Version(program),
        Ok(Request::Start(arguments)) => match Config::load(&arguments, variables) {
            Ok(loaded) => Outcome::Start(program, Box::new(loaded)),
            Err(error) => refuse(program, &error.into()),
        },
        Err(error) => refuse(program, &error.into()),
    }
}

/// `metastore audit verify FILE`: 0 if nobody has changed the log.
fn verify_audit_log(path: &Path) -> Outcome {
    match verify::verify(path) {
        Ok(verify::Verified { records, first, hash }) => Outcome::success(format!(
            "{records} records from number {first} on, the last one has the hash {hash}\n"
        )),
        Err(error) => Outcome::failure(format!("metastore: {}\n", chain(&error)), 1),
    }
}

/// Started as `etcd`, the message has etcd's form: tools search for `failed to verify flags`.
fn refuse(program: Program, error: &ConfigError) -> Outcome {
    let message = chain(error);
    let (stderr, code) = match (error, program) {
        (ConfigError::Usage(_), _) => (format!("{message}\n{}", help::usage(program)), 2),
        (ConfigError::Invalid(_), Program::Metastore) => (format!("metastore: {message}\n"), 1),
        (ConfigError::Invalid(_), Program::Etcd) => {
            let caller = concat!("config/cli.rs:", line!());
            let line = line::now("warn", caller, "failed to verify flags");
            (line.with("error", &message).to_json(), 1)
        }
    };
    Outcome::failure(stderr, code)
}

#[test]
fn the_name_and_the_first_words_choose_the_program() {
    let decide = |line: &str| decide(line.split(' ').map(OsString::from), &[]);
    for (line, expected) in [
        ("/bin/etcdctl get a", "/bin/etcdctl get a"),
        ("metastorectl check perf", "metastorectl check perf"),
        ("metastore ctl get a", "metastore ctl get a"),
    ] {
        let Outcome::Ctl(words) = decide(line) else { panic!("{line}") };
        let words: Vec<_> = words.iter().map(|word| word.to_string_lossy()).collect();
        assert_eq!(words.join(" "), expected);
    }
    for (line, expected) in [
        ("metastore snapshot status a", "snapshot status a"),
        ("metastore hashkv a", "hashkv a"),
        ("etcdutl -w json hashkv a", "hashkv a -w json"),
        ("etcdutl version", "version"),
    ] {
        let Outcome::Backup(words) = decide(line) else { panic!("{line}") };
        assert_eq!(words.join(OsStr::new(" ")), expected);
    }
    for line in ["metastore check", "metastore dump-log", "metastore repair a", "etcdutl defrag"] {
        assert!(matches!(decide(line), Outcome::Offline(_)), "{line}");
    }
    for (line, expected) in [("metastore gateway start", 1), ("metastore --bogus", 2)] {
        let Outcome::Print { code, stderr, .. } = decide(line) else { panic!("{line}") };
        assert!(code == expected && !stderr.is_empty(), "{line}: {stderr}");
    }
    assert!(matches!(decide("metastore --name a"), Outcome::Start(Program::Metastore, _)));
}
