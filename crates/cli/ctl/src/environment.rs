//! Where options come from: the command line, environment variables, or what `use` has saved.
//!
//! [`choice`] decides between them.

mod choice;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::Write as _;

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{ArgMatches, FromArgMatches};
use ctl_core::failure::Failure;
use ctl_core::options::Options;
use ctl_core::output::say;

use crate::{cli, contexts};
use choice::{Choice, choose};

const PREFIX: &str = "ETCDCTL_";

/// Variables that are no options: two of `watch`, and one of older versions.
const OTHERS: &[&str] = &["ETCDCTL_WATCH_KEY", "ETCDCTL_WATCH_RANGE_END", "ETCDCTL_API"];

/// The commands that reach no cluster. They work with a wrong context, which `use` can replace.
const LOCAL_COMMANDS: &[&str] = &["use", "options", "version", "completion", "man"];

/// A valid command line.
pub(crate) struct Parsed<C> {
    pub(crate) cli: C,
    /// The options of all commands on the command line, by name.
    pub(crate) given: BTreeMap<String, String>,
}

/// Parses the arguments, and adds other options. `None` if only help was wanted, which is printed.
pub(crate) fn parse<C: FromArgMatches>(
    definition: &clap::Command,
    arguments: &[OsString],
) -> Result<Option<Parsed<C>>, Failure> {
    let switched_off = switched_off(arguments);
    let arguments = cli::normalise(definition, arguments);
    let Some(mut matches) = matches(definition, &arguments)? else { return Ok(None) };
    let given = given(&matches);
    let mut variables = of_variables()?;
    variables.retain(|name, _| !switched_off.contains(name));
    let is_etcdctl = definition.get_name() == "etcdctl";
    if is_etcdctl && let Some(name) = variables.keys().find(|name| given.contains_key(*name)) {
        let failure = Failure::error(format!("{} and --{name} are both set", variable(name)));
        return Err(failure.advise("Unset the environment variable, or omit the flag."));
    }
    let has_context = given.contains_key("context") || variables.contains_key("context");
    let is_local = matches.subcommand_name().is_some_and(|name| LOCAL_COMMANDS.contains(&name));
    let saved = |name: Option<&str>| match contexts::options(name) {
        Err(_) if is_local && name.is_none() => Ok(BTreeMap::new()),
        options => options,
    };
    let Choice { added, warning } = match is_etcdctl && !has_context {
        true => Choice { added: variables, warning: None },
        false => choose(&given, &variables, saved)?,
    };
    warning.iter().for_each(|warning| say(format_args!("Warning: {warning}")));
    if !added.is_empty() {
        let more = added.iter().map(|(name, value)| format!("--{name}={value}").into());
        let mut words = arguments.iter().cloned();
        let all: Vec<OsString> = words.next().into_iter().chain(more).chain(words).collect();
        let all = cli::normalise(definition, &all);
        let Some(all) = self::matches(definition, &all)? else { return Ok(None) };
        matches = all;
    }
    let cli = C::from_arg_matches(&matches);
    let cli = cli.map_err(|error| cli::refusal(definition, &arguments, &error))?;
    Ok(Some(Parsed { cli, given }))
}

fn given(matches: &ArgMatches) -> BTreeMap<String, String> {
    let options = Options::definition();
    let given = options.get_arguments().filter_map(|option| {
        let id = option.get_id().as_str();
        if matches.value_source(id) != Some(ValueSource::CommandLine) {
            return None;
        }
        let values = matches.get_raw(id)?.map(|value| value.to_string_lossy().into_owned());
        Some((option.get_long()?.to_owned(), values.collect::<Vec<_>>().join(",")))
    });
    given.collect()
}

/// The flags such as `--hex=false`, which [`cli::normalise`] removes.
fn switched_off(arguments: &[OsString]) -> Vec<String> {
    let flags = arguments.iter().take_while(|word| *word != "--");
    let flags = flags.filter_map(|word| word.to_str()?.strip_prefix("--")?.split_once('='));
    let off = flags.filter(|(_, value)| conventions::parse_bool(value) == Some(false));
    let is_switch = |name: &str| {
        let is_it = |it: &clap::Arg| it.get_long() == Some(name) && !it.get_action().takes_values();
        Options::definition().get_arguments().any(is_it)
    };
    off.filter(|(name, _)| is_switch(name)).map(|(name, _)| name.to_owned()).collect()
}

fn variable(option: &str) -> String {
    format!("{PREFIX}{}", option.to_uppercase().replace('-', "_"))
}

/// The options in environment variables: `ETCDCTL_ENDPOINTS` sets `--endpoints`, and so on.
fn of_variables() -> Result<BTreeMap<String, String>, Failure> {
    let mut found = BTreeMap::new();
    let mut known: Vec<String> = OTHERS.iter().map(|name| (*name).to_owned()).collect();
    for option in Options::definition().get_arguments() {
        let Some(name) = option.get_long() else { continue };
        let variable = variable(name);
        if let Some(value) = std::env::var_os(&variable).filter(|value| !value.is_empty()) {
            let invalid = |_| Failure::arguments(format!("{variable} is not UTF-8"));
            found.insert(name.to_owned(), value.into_string().map_err(invalid)?);
        }
        known.push(variable);
    }
    warn_of_unknown(&known);
    Ok(found)
}

fn matches(
    definition: &clap::Command,
    arguments: &[OsString],
) -> Result<Option<ArgMatches>, Failure> {
    match definition.clone().try_get_matches_from(arguments) {
        Ok(matches) => Ok(Some(matches)),
        Err(error) if is_help(&error) => {
            // As any other output, help may be cut by its reader.
            let _ = write!(std::io::stdout(), "{}", error.render());
            Ok(None)
        }
        // etcdctl prints the help of a group of commands after flags as well.
        Err(error)
            if error.kind() == ErrorKind::MissingSubcommand
                && definition.get_name() == "etcdctl"
                && !arguments.contains(&"--".into()) =>
        {
            matches(definition, &[arguments, &["--help".into()]].concat())
        }
        Err(error) => Err(cli::refusal(definition, arguments, &error)),
    }
}

fn is_help(error: &clap::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::DisplayHelp | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand
    )
}

fn warn_of_unknown(known: &[String]) {
    for (name, _) in std::env::vars_os() {
        let name = name.to_string_lossy();
        if name.starts_with(PREFIX) && !known.iter().any(|known| *known == name) {
            say(format_args!("Warning: {name} is the variable of no option"));
        }
    }
}
