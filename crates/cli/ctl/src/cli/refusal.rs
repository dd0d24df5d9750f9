//! The words of etcdctl for an invalid command line, and where to find help.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use ctl_core::failure::Failure;

/// Why a command line is invalid.
pub(crate) fn refusal(
    definition: &clap::Command,
    arguments: &[OsString],
    error: &clap::Error,
) -> Failure {
    let context = |kind| match error.get(kind) {
        Some(ContextValue::String(text)) => text.as_str(),
        _ => "",
    };
    let argument = context(ContextKind::InvalidArg);
    // `--limit <LIMIT>`, or `-w, --write-out <WRITE_OUT>`
    let flag = argument.split_whitespace().find(|word| word.starts_with("--")).unwrap_or(argument);
    let unknown = context(ContextKind::InvalidSubcommand);
    // The words after an unknown command could begin like another one.
    let known = arguments.iter().position(|argument| !unknown.is_empty() && argument == unknown);
    let name = command_name(definition, &arguments[..known.unwrap_or(arguments.len())]);
    let message = match error.kind() {
        ErrorKind::UnknownArgument if argument.starts_with("--") => {
            format!("unknown flag: {argument}")
        }
        ErrorKind::UnknownArgument if argument.starts_with('-') => {
            let letter = argument.chars().nth(1).unwrap_or('-');
            format!("unknown shorthand flag: '{letter}' in {argument}")
        }
        ErrorKind::ValueValidation => {
            let value = context(ContextKind::InvalidValue);
            let cause = std::error::Error::source(error).map(ToString::to_string);
            let cause = cause.unwrap_or_else(|| "invalid value".to_owned());
            format!("invalid argument {value:?} for {flag:?} flag: {cause}")
        }
        ErrorKind::InvalidValue if context(ContextKind::InvalidValue).is_empty() => {
            format!("flag needs an argument: {flag}")
        }
        ErrorKind::MissingRequiredArgument => match error.get(ContextKind::InvalidArg) {
            Some(ContextValue::Strings(missing)) => {
                format!("{name} needs {}", missing.join(" and "))
            }
            _ => format!("{name} needs more arguments"),
        },
        ErrorKind::InvalidSubcommand => format!("unknown command {unknown:?} for {name:?}"),
        _ => {
            let text = error.to_string();
            let first = text.lines().next().unwrap_or_default();
            first.trim_start_matches("error: ").to_owned()
        }
    };
    let meant = match error.get(ContextKind::SuggestedSubcommand) {
        // The most similar one is the last.
        Some(ContextValue::Strings(similar)) => similar.last(),
        _ => None,
    };
    let meant = meant.map_or(String::new(), |meant| format!("Did you mean '{name} {meant}'? "));
    Failure::error(message).advise(format!("{meant}Run '{name} --help' for usage."))
}

/// The name of the command that was called, as far as it is known.
fn command_name(definition: &clap::Command, arguments: &[OsString]) -> String {
    let commands = super::called(definition, arguments);
    let names = commands.iter().map(|command| command.get_bin_name().unwrap_or(command.get_name()));
    names.collect::<Vec<_>>().join(" ")
}

#[test]
fn the_most_similar_command_is_suggested() {
    for (line, expected) in [
        (
            "x putt a b",
            "Error: unknown command \"putt\" for \"x\"\nHint: Did you mean 'x put'? Run 'x --help' for usage.\n",
        ),
        (
            "x user addd w",
            "Error: unknown command \"addd\" for \"x user\"\nHint: Did you mean 'x user add'? Run 'x user --help' for usage.\n",
        ),
        (
            "x 0815 b",
            "Error: unknown command \"0815\" for \"x\"\nHint: Run 'x --help' for usage.\n",
        ),
    ] {
        let words: Vec<OsString> = line.split(' ').map(OsString::from).collect();
        let error = super::definition("x").try_get_matches_from(&words).expect_err(line);
        assert_eq!(refusal(&super::definition("x"), &words, &error).to_string(), expected);
    }
}

#[test]
fn a_missing_argument_is_named() {
    for (line, expected) in [
        ("x history", "x history needs <KEY>"),
        ("x restore a", "x restore needs <--rev <REV>|--time <TIME>|--from <FILE|STORE>>"),
        ("x who-can", "x who-can needs <ACCESS> and <KEY>"),
    ] {
        let words: Vec<OsString> = line.split(' ').map(OsString::from).collect();
        let error = super::definition("x").try_get_matches_from(&words).expect_err(line);
        assert_eq!(refusal(&super::definition("x"), &words, &error).message(), expected);
    }
}
