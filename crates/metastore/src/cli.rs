//! Decides from the command line whether to start a member or to print something and exit.
//!
//! `main` only carries out the [`Outcome`]:
//!
//! ```text
//!   metastore --version      Print  stdout, code 0
//!   metastore --bogus        Print  stderr with the usage, code 2
//!   metastore --name a       Start  with the configuration and remarks about it
//!   metastore --cert-file a  Print  stderr with the reason, code 1
//!   metastore audit verify F Print  stdout with the number of records, code 0, or the reason, code 1
//!   metastore config show    Print  stdout with all settings, code 0, or the reason, code 1
//!   metastore snapshot …     Backup with the words of the command
//!   metastore check …        Offline with the words of the command
//!   metastore ctl get a      Ctl  with all words: see the crate `ctl`
//!   metastore migrate …      Ctl  the same, as for `shadow`
//! ```
//!
//! Called `metastorectl`, `etcdctl` or `etcdutl`, for example by a link, the program is that tool.

mod settings;

use std::ffi::{OsStr, OsString};
use std::path::Path;

use api::audit_log::verify;
use backup::command_first;
use config::{Config, ConfigError, Loaded, Program, Request, UsageError, chain, help};
use telemetry::line;

#[derive(Debug)]
pub enum Outcome {
    Start(Program, Box<Loaded>),
    /// A command about backups, which takes long: see [`backup`].
    Backup(Vec<String>),
    /// A command for the data directory of a member that does not run: see [`backup::offline`].
    Offline(Vec<String>),
    /// A command of `metastorectl`, after the name of the program.
    Ctl(Vec<OsString>),
    Print {
        stdout: String,
        stderr: String,
        code: u8,
    },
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
    let is_tool = |word: &OsString| !is_etcdutl && (word == "migrate" || word == "shadow");
    if words.peek().is_some_and(is_tool) {
        return Outcome::Ctl(["metastore".into()].into_iter().chain(words).collect());
    }
    let program = Program::named(&program.to_string_lossy());
    let words: Result<Vec<String>, _> = words.map(OsString::into_string).collect();
    let words = match words {
        Ok(words) if is_etcdutl => command_first(words),
        Ok(words) => words,
        Err(word) => return refuse(program, &UsageError::NotText(word).into()),
    };
    if let Some(command @ ("gateway" | "grpc-proxy")) = words.first().map(String::as_str) {
        let stderr = format!(
            "{}: {command} is not part of MetaStore: clients talk to the member itself\n",
            program.name()
        );
        return Outcome::Print { stdout: String::new(), stderr, code: 1 };
    }
    match words.first().map(String::as_str) {
        Some("snapshot" | "import" | "hashkv") => return Outcome::Backup(words),
        Some("check" | "dump-log" | "repair" | "defrag") => return Outcome::Offline(words),
        _ if is_etcdutl => return Outcome::Backup(words),
        _ => {}
    }
    if let Some(("config", rest)) = words.split_first().map(|(first, rest)| (first.as_str(), rest))
    {
        return settings::run(program, rest, variables);
    }
    if let [audit, verify, path] = &words[..]
        && (audit.as_str(), verify.as_str()) == ("audit", "verify")
    {
        return verify_audit_log(path.as_ref());
    }
    match Request::parse(&words) {
        Ok(Request::Help) => {
            Outcome::Print { stdout: help::flag_list(), stderr: help::usage(program), code: 0 }
        }
        Ok(Request::Version) => {
            Outcome::Print { stdout: program.version_text(), stderr: String::new(), code: 0 }
        }
        Ok(Request::Start(arguments)) => match Config::load(&arguments, variables) {
            Ok(loaded) => Outcome::Start(program, Box::new(loaded)),
            Err(error) => refuse(program, &error.into()),
        },
        Err(error) => refuse(program, &error.into()),
    }
}

/// `metastore audit verify FILE`: 0 if nobody has changed the log.
fn verify_audit_log(path: &Path) -> Outcome {
    let (mut stdout, mut stderr) = (String::new(), String::new());
    let code = match verify::verify(path) {
        Ok(verify::Verified { records, first, hash }) => {
            stdout = format!(
                "{records} records from number {first} on, the last one has the hash {hash}\n"
            );
            0
        }
        Err(error) => {
            stderr = format!("metastore: {}\n", chain(&error));
            1
        }
    };
    Outcome::Print { stdout, stderr, code }
}

/// Started as `etcd`, the message has etcd's form: tools search for `failed to verify flags`.
fn refuse(program: Program, error: &ConfigError) -> Outcome {
    let message = chain(error);
    let (stderr, code) = match (error, program) {
        (ConfigError::Usage(_), _) => (format!("{message}\n{}", help::usage(program)), 2),
        (ConfigError::Invalid(_), Program::Metastore) => (format!("metastore: {message}\n"), 1),
        (ConfigError::Invalid(_), Program::Etcd) => {
            let text =
                line::now("warn", concat!("config/cli.rs:", line!()), "failed to verify flags")
                    .with("error", &message)
                    .to_json();
            (text, 1)
        }
    };
    Outcome::Print { stdout: String::new(), stderr, code }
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
        assert_eq!(words.join(" "), expected);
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
