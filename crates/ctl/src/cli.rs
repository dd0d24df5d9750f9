//! The definition of the command line: global options and commands.

mod refusal;

use std::ffi::OsString;
use std::path::Path;
use std::time::Duration;

use clap::builder::BoolishValueParser;
use clap::{ArgAction, Args, CommandFactory as _, Parser};

use crate::command::Command;
use crate::duration;
pub(crate) use refusal::refusal;

/// The commands of etcdctl. Under its name, an abbreviation means one of these if it can.
const ETCDCTL_COMMANDS: [&str; 24] = [
    "alarm",
    "auth",
    "check",
    "compaction",
    "completion",
    "defrag",
    "del",
    "downgrade",
    "elect",
    "endpoint",
    "get",
    "lease",
    "lock",
    "make-mirror",
    "member",
    "move-leader",
    "options",
    "put",
    "role",
    "snapshot",
    "txn",
    "user",
    "version",
    "watch",
];

/// Reads and writes keys, and looks after a cluster of MetaStore or etcd.
#[derive(Debug, Parser)]
#[command(infer_subcommands = true, args_override_self = true, disable_version_flag = true)]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) options: Options,
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// Options of all commands. Each can be set by an environment variable: `ETCDCTL_ENDPOINTS` is `--endpoints`.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Options of all commands")]
pub(crate) struct Options {
    /// Addresses of members, with commas in between.
    #[arg(
        long,
        global = true,
        value_delimiter = ',',
        default_value = "127.0.0.1:2379",
        hide_short_help = true
    )]
    pub(crate) endpoints: Vec<String>,
    /// The format of the output: simple, json, fields, protobuf or table.
    #[arg(short = 'w', long, global = true, default_value = "simple", hide_short_help = true)]
    pub(crate) write_out: String,
    /// Print ids, keys and values in hexadecimal digits.
    #[arg(long, global = true, hide_short_help = true)]
    pub(crate) hex: bool,
    /// The name of a user, or name:password. Without a password, it is asked for.
    #[arg(
        long,
        global = true,
        default_value = "",
        hide_default_value = true,
        hide_short_help = true
    )]
    pub(crate) user: String,
    /// The password of the user.
    #[arg(
        long,
        global = true,
        default_value = "",
        hide_default_value = true,
        hide_short_help = true
    )]
    pub(crate) password: String,
    /// A JSON web token, instead of a user.
    #[arg(
        long,
        global = true,
        default_value = "",
        hide_default_value = true,
        hide_short_help = true
    )]
    pub(crate) auth_jwt_token: String,
    /// The file with the authorities that sign the certificates of the members.
    #[arg(long, global = true, hide_short_help = true)]
    pub(crate) cacert: Option<String>,
    /// The file with the certificate of this client.
    #[arg(long, global = true, hide_short_help = true)]
    pub(crate) cert: Option<String>,
    /// The file with the private key of this client.
    #[arg(long = "key", global = true, hide_short_help = true)]
    pub(crate) private_key: Option<String>,
    /// With `=false`, addresses without a scheme mean TLS.
    #[arg(long, global = true, hide_short_help = true, action = ArgAction::Set, default_value = "true")]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(value_parser = BoolishValueParser::new(), hide_possible_values = true)]
    pub(crate) insecure_transport: bool,
    /// Accept any certificate of a member. For tests only: anybody could pretend to be one.
    #[arg(long, global = true, hide_short_help = true)]
    pub(crate) insecure_skip_tls_verify: bool,
    /// The domain whose SRV records name the members, instead of `--endpoints`.
    #[arg(short = 'd', long, global = true, hide_short_help = true)]
    pub(crate) discovery_srv: Option<String>,
    /// The suffix of the service in these records.
    #[arg(long, global = true, hide_short_help = true)]
    pub(crate) discovery_srv_name: Option<String>,
    /// With `=false`, members without TLS in these records are ignored.
    #[arg(long, global = true, hide_short_help = true, action = ArgAction::Set)]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(default_value = "true", value_parser = BoolishValueParser::new(), hide_possible_values = true)]
    pub(crate) insecure_discovery: bool,
    /// The time limit of a request.
    #[arg(long, global = true, value_parser = duration::parse, default_value = "5s", hide_short_help = true)]
    pub(crate) command_timeout: Duration,
    /// The time limit of a connection attempt.
    #[arg(long, global = true, value_parser = duration::parse, default_value = "2s", hide_short_help = true)]
    pub(crate) dial_timeout: Duration,
    /// The silence of a member after which it gets a ping, at least 10s. 0s means no pings.
    #[arg(long, global = true, value_parser = duration::parse, default_value = "10s", hide_short_help = true)]
    pub(crate) keepalive_time: Duration,
    /// The time limit of the answer to a ping.
    #[arg(long, global = true, value_parser = duration::parse, default_value = "6s", hide_short_help = true)]
    pub(crate) keepalive_timeout: Duration,
    /// The size limit of a request in bytes; 0 means 2 MiB.
    #[arg(long, global = true, value_parser = integer, default_value = "0", hide_short_help = true)]
    pub(crate) max_request_bytes: i64,
    /// The size limit of an answer in bytes; 0 means 2 GiB.
    #[arg(long, global = true, value_parser = integer, default_value = "0", hide_short_help = true)]
    pub(crate) max_recv_bytes: i64,
    /// The saved options to use: see `use`.
    #[arg(long, global = true, hide_short_help = true)]
    pub(crate) context: Option<String>,
    /// Do not ask before something that cannot be undone.
    #[arg(short = 'y', long, global = true, hide_short_help = true)]
    pub(crate) yes: bool,
    /// Print the options of the connection, wherever they come from, to standard error.
    #[arg(long, global = true, hide_short_help = true)]
    pub(crate) debug: bool,
}

impl Options {
    /// The options of the connection as variables of the environment, without secrets.
    pub(crate) fn describe(&self) -> String {
        let file = |path: &Option<String>| path.clone().unwrap_or_default();
        let time = |time: Duration| format!("{}s", time.as_secs_f64());
        let variables = [
            ("CACERT", file(&self.cacert)),
            ("CERT", file(&self.cert)),
            ("COMMAND_TIMEOUT", time(self.command_timeout)),
            ("DIAL_TIMEOUT", time(self.dial_timeout)),
            ("ENDPOINTS", self.endpoints.join(",")),
            ("INSECURE_SKIP_TLS_VERIFY", self.insecure_skip_tls_verify.to_string()),
            ("INSECURE_TRANSPORT", self.insecure_transport.to_string()),
            ("KEEPALIVE_TIME", time(self.keepalive_time)),
            ("KEEPALIVE_TIMEOUT", time(self.keepalive_timeout)),
            ("KEY", file(&self.private_key)),
            ("USER", self.user.split(':').next().unwrap_or_default().to_owned()),
        ];
        variables.map(|(name, value)| format!("ETCDCTL_{name}={value}\n")).concat()
    }
}

/// The name by which the program was called, without its folder.
pub(crate) fn program_name(arguments: &[OsString]) -> String {
    let name = arguments.first().and_then(|path| Path::new(path).file_stem());
    name.map_or_else(|| "metastorectl".to_owned(), |name| name.to_string_lossy().into_owned())
}

/// The definition, for this name of the program.
pub(crate) fn definition(program: &str) -> clap::Command {
    let name = if program == "etcdctl" { "etcdctl" } else { "metastorectl" };
    with_any_values(Cli::command().name(name).bin_name(program))
}

/// As in etcdctl, the word after a flag is its value even if it begins with a hyphen: `--rev -1`, `--password -x`.
fn with_any_values(command: clap::Command) -> clap::Command {
    let with_any_value = |argument: clap::Arg| match argument.get_long() {
        Some(_) if takes_next_word(&argument) => argument.allow_hyphen_values(true),
        _ => argument,
    };
    command.mut_args(with_any_value).mut_subcommands(with_any_values)
}

/// Brings arguments that etcdctl accepts into the form that the definition accepts: flags follow their command, and those without
/// a value are `--flag` instead of `--flag=true`, or missing.
pub(crate) fn normalise(definition: &clap::Command, arguments: &[OsString]) -> Vec<OsString> {
    let options = arguments.iter().take_while(|argument| *argument != "--").count();
    let (options, rest) = arguments.split_at(options);
    let options = command_first(definition, options);
    let commands = called(definition, &options);
    let options = options.iter().filter_map(|argument| {
        let Some((flag, value)) = argument.to_str().and_then(|text| text.split_once('=')) else {
            return Some(argument.clone());
        };
        let name = flag.strip_prefix("--").unwrap_or_default();
        match value {
            _ if !is_switch(&commands, name) => Some(argument.clone()),
            "true" | "t" | "T" | "True" | "TRUE" | "1" => Some(flag.into()),
            "false" | "f" | "F" | "False" | "FALSE" | "0" => None,
            _ => Some(argument.clone()),
        }
    });
    options.chain(rest.iter().cloned()).collect()
}

/// Moves flags behind the name of their command: `--consistency s get a` means `get --consistency s a`.
fn command_first(definition: &clap::Command, arguments: &[OsString]) -> Vec<OsString> {
    let mut command = definition;
    let mut rest = arguments.iter().cloned();
    let mut words: Vec<OsString> = rest.next().into_iter().collect();
    let mut early = Vec::new();
    while command.has_subcommands() {
        let Some(word) = rest.next() else { break };
        let text = word.to_string_lossy().into_owned();
        if !text.starts_with('-') {
            let found = subcommand(command, &text);
            words.push(found.map_or(word, |found| found.get_name().into()));
            let Some(found) = found else { break };
            command = found;
            continue;
        }
        let known = [definition, command].into_iter().find_map(|command| flag(command, &text));
        let place = if known.is_some() { &mut words } else { &mut early };
        place.push(word);
        let has_value = !text.contains('=') && (text.starts_with("--") || text.len() == 2);
        // etcdctl expects a value of every flag that it does not know yet.
        if has_value && known.is_none_or(takes_next_word) {
            place.extend(rest.next());
        }
    }
    words.into_iter().chain(early).chain(rest).collect()
}

/// The flag of a command that a word such as `--rev=1` or `-wjson` begins with.
fn flag<'a>(command: &'a clap::Command, word: &str) -> Option<&'a clap::Arg> {
    let name = word.split('=').next().unwrap_or_default();
    command.get_arguments().find(|argument| match name.strip_prefix("--") {
        Some(name) => argument.get_long() == Some(name),
        None => argument.get_short().is_some() && argument.get_short() == name.chars().nth(1),
    })
}

pub(crate) fn takes_next_word(flag: &clap::Arg) -> bool {
    flag.get_action().takes_values() && !flag.is_require_equals_set()
}

/// The command with this name, which may be abbreviated.
fn subcommand<'a>(command: &'a clap::Command, name: &str) -> Option<&'a clap::Command> {
    let mut of_etcdctl = ETCDCTL_COMMANDS.iter().filter(|known| known.starts_with(name));
    if let ("etcdctl", Some(only), None) =
        (command.get_name(), of_etcdctl.next(), of_etcdctl.next())
    {
        return command.find_subcommand(only);
    }
    let starts = |command: &&clap::Command| command.get_name().starts_with(name);
    let mut matching = command.get_subcommands().filter(starts);
    match (command.find_subcommand(name), matching.next(), matching.next()) {
        (Some(exact), _, _) => Some(exact),
        (None, abbreviated, None) if !name.is_empty() => abbreviated,
        _ => None,
    }
}

/// The program and the commands that the arguments name: `metastorectl`, `user`, `add`.
pub(crate) fn called<'a>(
    definition: &'a clap::Command,
    arguments: &[OsString],
) -> Vec<&'a clap::Command> {
    let mut commands = vec![definition];
    for argument in arguments.iter().skip(1).filter_map(|argument| argument.to_str()) {
        let last = commands.last().expect("the program is the first one");
        commands.extend(subcommand(last, argument));
    }
    commands
}

/// Whether one of the commands has a flag of this name without a value.
fn is_switch(commands: &[&clap::Command], name: &str) -> bool {
    let is_same = |argument: &clap::Arg| {
        argument.get_long() == Some(name) && matches!(argument.get_action(), ArgAction::SetTrue)
    };
    commands.iter().any(|command| command.get_arguments().any(is_same))
}

/// Parses a number, with the error text of etcdctl.
pub(crate) fn integer(text: &str) -> Result<i64, String> {
    let in_radix = |(prefix, radix)| Some(i64::from_str_radix(text.strip_prefix(prefix)?, radix));
    let number = [("0x", 16), ("0o", 8), ("0b", 2)].into_iter().find_map(in_radix);
    let number = number.unwrap_or_else(|| text.parse());
    number.map_err(|_| format!("strconv.ParseInt: parsing {text:?}: invalid syntax"))
}

#[test]
fn a_prefix_selects_the_radix_of_a_number() {
    assert_eq!(["-16", "0x10", "0o20", "0b10000"].map(integer), [Ok(-16), Ok(16), Ok(16), Ok(16)]);
    integer("0x").expect_err("it has no digits");
}

#[test]
fn the_definition_is_consistent() {
    definition("metastorectl").debug_assert();
}

/// A value of one would be read as that of the other, with another type.
#[test]
fn no_command_has_an_argument_with_the_name_of_an_option() {
    fn check(command: &clap::Command, options: &clap::Command) {
        for argument in command.get_arguments() {
            let is_option =
                options.get_arguments().any(|option| option.get_id() == argument.get_id());
            assert!(!is_option, "{} {}", command.get_name(), argument.get_id());
        }
        command.get_subcommands().for_each(|command| check(command, options));
    }
    let options = Options::augment_args(clap::Command::new("options"));
    // Not built: global options are not part of the commands yet.
    Cli::command().get_subcommands().for_each(|command| check(command, &options));
}

#[test]
fn switches_may_have_a_value() {
    let arguments =
        ["x", "get", "--prefix=true", "--keys-only=false", "--rev=1", "--", "--hex=true"];
    let normal = normalise(&definition("x"), &arguments.map(OsString::from));
    assert_eq!(normal, ["x", "get", "--prefix", "--rev=1", "--", "--hex=true"]);
}

#[test]
fn flags_may_precede_their_command() {
    for (line, expected) in [
        ("x --consistency s get a", "x get --consistency s a"),
        (
            "x -w json --rev=5 endpoint --cluster hashkv",
            "x -w json endpoint --cluster hashkv --rev=5",
        ),
        ("x -wjson --hex --limit 1 ge a --limit 2", "x -wjson --hex get --limit 1 a --limit 2"),
        ("x --help", "x --help"),
        ("x", "x"),
    ] {
        let words: Vec<OsString> = line.split(' ').map(OsString::from).collect();
        let words = normalise(&definition("x"), &words);
        let words: Vec<_> = words.iter().map(|word| word.to_string_lossy()).collect();
        assert_eq!(words.join(" "), expected);
    }
}
