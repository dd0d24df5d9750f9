//! `metastore config check` and `metastore config show`: the settings of a member that is not started.
//!
//! Both take the flags and variables of a start.

use anyhow::Context as _;
use api::access::jwt::JwtTokens;
use config::{Arguments, Config, ConfigError, Loaded, Notice, Program, Request};
use member::startup::encryption_key;
use tls::TlsFiles;

use super::{Outcome, refuse};

pub(super) const USAGE: &str = "\
Usage:

  metastore config check [flags]
    Check the settings and the certificates and keys that they name, without starting a member.

  metastore config show [flags]
    Print all settings as a configuration file, each with its source.

The flags are those of a start, such as --config-file.
";

/// Carries out the command after the word `config`.
pub(super) fn run(program: Program, words: &[String], variables: &[(String, String)]) -> Outcome {
    let command = match words.first().map(String::as_str) {
        Some("check") => check,
        Some("show") => show,
        _ => return Outcome::failure(USAGE.to_owned(), 2),
    };
    let arguments: Arguments = match Request::parse(&words[1..]) {
        Ok(Request::Start(arguments)) => arguments,
        Ok(Request::Help | Request::Version) => return Outcome::success(USAGE.to_owned()),
        Err(error) => return refuse(program, &error.into()),
    };
    match Config::load(&arguments, variables) {
        Ok(loaded) => command(&loaded),
        Err(error) => refuse(program, &ConfigError::from(error)),
    }
}

fn check(loaded: &Loaded) -> Outcome {
    let stderr = telemetry::warnings(|| {
        loaded.notices.iter().for_each(Notice::log);
        TlsFiles::new(&loaded.config).report_ends();
    });
    match check_names(&loaded.notices).and_then(|()| check_files(&loaded.config)) {
        Ok(()) => {
            let stdout = "the configuration is valid\n".to_owned();
            Outcome::Print { stdout, stderr, code: 0 }
        }
        Err(error) => Outcome::failure(format!("{stderr}metastore: {error:#}\n"), 1),
    }
}

/// A member starts without these settings, as etcd does, but each is probably a mistake.
fn check_names(notices: &[Notice]) -> anyhow::Result<()> {
    let ignored: Vec<&str> = notices.iter().filter_map(Notice::ignored_name).collect();

    anyhow::ensure!(
        ignored.is_empty(),
        "a member would ignore these settings; correct or remove them: {}",
        ignored.join(", ")
    );
    Ok(())
}

/// Reads the certificates and keys that the settings name, and checks the store of the backups.
pub(super) fn check_files(config: &Config) -> anyhow::Result<()> {
    encryption_key::read(config.encryption_key.as_ref())?;
    config.auth.jwt.clone().map(JwtTokens::new).transpose().context("--auth-token")?;
    config.backup.as_ref().map(backup::archive::check).transpose()?;
    tls::check_files(&config.client_tls).context("TLS for clients")?;
    tls::check_files(&config.peer_tls).context("TLS for other members")
}

fn show(loaded: &Loaded) -> Outcome {
    Outcome::success(loaded.settings.to_yaml())
}
