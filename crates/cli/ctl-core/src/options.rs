//! The options of all commands, and the numbers that options and arguments contain.

use std::time::Duration;

use clap::builder::BoolishValueParser;
use clap::{ArgAction, Args};
use conventions::duration;

use crate::failure::Failure;
use crate::input;

/// Options of all commands. Each can be set by an environment variable: `ETCDCTL_ENDPOINTS` is `--endpoints`.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Options of all commands")]
#[command(mut_args = |option| option.global(true).hide_short_help(true))]
pub struct Options {
    /// Addresses of members, with commas in between.
    #[arg(long, value_delimiter = ',', default_value = "127.0.0.1:2379")]
    pub endpoints: Vec<String>,
    /// The keyspace, unless the port or the certificate selects it.
    #[arg(long, value_name = "NAME")]
    pub keyspace: Option<String>,
    /// The format of the output: simple, json, fields, protobuf or table.
    #[arg(short = 'w', long, default_value = "simple")]
    pub write_out: String,
    /// Print ids, keys and values in hexadecimal digits.
    #[arg(long)]
    pub hex: bool,
    /// The name of a user, or name:password. Without a password, it is asked for.
    #[arg(long, default_value = "", hide_default_value = true)]
    pub user: String,
    /// The password of the user.
    #[arg(long, default_value = "", hide_default_value = true)]
    pub password: String,
    /// The file with the password of the user, unless another option contains it.
    #[arg(long, value_name = "FILE")]
    pub password_file: Option<String>,
    /// A JSON web token, instead of a user.
    #[arg(long, default_value = "", hide_default_value = true)]
    pub auth_jwt_token: String,
    /// The file with the authorities that sign the certificates of the members.
    #[arg(long)]
    pub cacert: Option<String>,
    /// The file with the certificate of this client.
    #[arg(long)]
    pub cert: Option<String>,
    /// The file with the private key of this client.
    #[arg(long = "key")]
    pub private_key: Option<String>,
    /// With `=false`, addresses without a scheme mean TLS.
    #[arg(long, action = ArgAction::Set, default_value = "true")]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(value_parser = BoolishValueParser::new(), hide_possible_values = true)]
    pub insecure_transport: bool,
    /// Accept any certificate of a member. For tests only: anybody could pretend to be one.
    #[arg(long)]
    pub insecure_skip_tls_verify: bool,
    /// The domain whose SRV records name the members, instead of `--endpoints`.
    #[arg(short = 'd', long)]
    pub discovery_srv: Option<String>,
    /// The suffix of the service in these records.
    #[arg(long)]
    pub discovery_srv_name: Option<String>,
    /// With `=false`, members without TLS in these records are ignored.
    #[arg(long, action = ArgAction::Set)]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(default_value = "true", value_parser = BoolishValueParser::new(), hide_possible_values = true)]
    pub insecure_discovery: bool,
    /// The time limit of a request.
    #[arg(long, value_parser = duration::parse, default_value = "5s")]
    pub command_timeout: Duration,
    /// The time limit of a connection attempt.
    #[arg(long, value_parser = duration::parse, default_value = "2s")]
    pub dial_timeout: Duration,
    /// The silence of a member after which it gets a ping, at least 10s. 0s means no pings.
    #[arg(long, value_parser = duration::parse, default_value = "10s")]
    pub keepalive_time: Duration,
    /// The time limit of the answer to a ping.
    #[arg(long, value_parser = duration::parse, default_value = "6s")]
    pub keepalive_timeout: Duration,
    /// The size limit of a request in bytes; 0 means 2 MiB.
    #[arg(long, value_parser = bytes, default_value = "0")]
    pub max_request_bytes: i64,
    /// The size limit of an answer in bytes; 0 means 2 GiB.
    #[arg(long, value_parser = bytes, default_value = "0")]
    pub max_recv_bytes: i64,
    /// The saved options to use: see `use`.
    #[arg(long)]
    pub context: Option<String>,
    /// Do not ask before something that cannot be undone.
    #[arg(short = 'y', long)]
    pub yes: bool,
    /// Print the options of the connection, wherever they come from, to standard error.
    #[arg(long)]
    pub debug: bool,
}

impl Options {
    /// A command that has only these options.
    pub fn definition() -> clap::Command {
        Options::augment_args(clap::Command::new("options"))
    }

    /// Reads `--password-file`, if the user needs it.
    pub fn with_password_read(mut self) -> Result<Options, Failure> {
        let is_needed =
            !self.user.is_empty() && !self.user.contains(':') && self.password.is_empty();
        if is_needed && let Some(path) = &self.password_file {
            self.password = input::password_file(path)?;
        }
        Ok(self)
    }

    /// The options of the connection as variables of the environment, without secrets.
    pub fn describe(&self) -> String {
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
        let variables =
            variables.into_iter().chain(self.keyspace.clone().map(|name| ("KEYSPACE", name)));
        variables
            .map(|(name, value)| format!("ETCDCTL_{name}={value}\n"))
            .collect::<Vec<_>>()
            .concat()
    }
}

/// Parses a number, with the error text of etcdctl.
pub fn integer(text: &str) -> Result<i64, String> {
    let in_radix = |(prefix, radix)| Some(i64::from_str_radix(text.strip_prefix(prefix)?, radix));
    let number = [("0x", 16), ("0o", 8), ("0b", 2)].into_iter().find_map(in_radix);
    let number = number.unwrap_or_else(|| text.parse());
    number.map_err(|_| format!("strconv.ParseInt: parsing {text:?}: invalid syntax"))
}

/// Parses a number of bytes, or a size with a unit.
pub fn bytes(text: &str) -> Result<i64, String> {
    integer(text).or_else(|error| {
        let size = conventions::parse_size(text).ok().and_then(|size| size.try_into().ok());
        size.ok_or(format!("{error}: {}", conventions::EXPECTED_SIZE))
    })
}

/// Parses a number of seconds, or a duration. The error has the text of etcdctl.
pub fn seconds(text: &str) -> Result<i64, String> {
    integer(text).or_else(|error| duration::parse_count(text, Duration::from_secs(1)).ok_or(error))
}

/// Parses the id of a lease, with the error text of etcdctl.
pub fn parse_lease_id(text: &str) -> Result<i64, String> {
    i64::from_str_radix(text, 16)
        .map_err(|_| format!("strconv.ParseInt: parsing {text:?}: invalid syntax"))
}

/// The same for the id of a member.
pub fn parse_member_id(text: &str) -> Result<u64, String> {
    u64::from_str_radix(text, 16)
        .map_err(|_| format!("strconv.ParseUint: parsing {text:?}: invalid syntax"))
}

#[test]
fn a_prefix_selects_the_radix_of_a_number() {
    assert_eq!(["-16", "0x10", "0o20", "0b10000"].map(integer), [Ok(-16), Ok(16), Ok(16), Ok(16)]);
    integer("0x").expect_err("it has no digits");
}
