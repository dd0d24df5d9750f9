//! `metastore preflight`: reads etcd's flags, variables or file as a startup does, and prints what [`Preflight`] finds.

use backup::Preflight;
use config::{Config, ConfigError, Loaded, Notice, Request, chain};
use tls::TlsFiles;

use super::Outcome;
use super::settings::check_files;

const USAGE: &str = "\
Usage:

  metastore preflight [flags]
    Check whether MetaStore can take over the etcd on this machine, which may be running. Nothing is changed.
    Print the engine, the memory and disk needed, the pause to expect, and the verdict. The exit code is 1 after an objection.

Give it the flags, the ETCD_* variables or the --config-file of that etcd. If etcd has a memory limit that this command does not
have, add it as --max-memory-bytes.
";

/// Carries out the command with the words after `preflight`.
pub(super) fn run(words: &[String], variables: &[(String, String)]) -> Outcome {
    let loaded = match Request::parse(words) {
        Ok(Request::Start(arguments)) => {
            Config::load(&arguments, variables).map_err(ConfigError::Invalid)
        }
        Ok(Request::Help | Request::Version) => return Outcome::success(USAGE.to_owned()),
        Err(error) => Err(ConfigError::Usage(error)),
    };
    let (preflight, stderr) = match loaded {
        Ok(loaded) => (check(&loaded.config), warnings(&loaded)),
        Err(error) => (Preflight::of_bad_settings(&chain(&error)), String::new()),
    };
    Outcome::Print {
        stdout: preflight.to_string(),
        stderr,
        code: u8::from(!preflight.has_passed()),
    }
}

fn check(config: &Config) -> Preflight {
    match check_files(config) {
        Ok(()) => Preflight::run(config),
        Err(error) => Preflight::of_bad_settings(&format!("{error:#}")),
    }
}

fn warnings(loaded: &Loaded) -> String {
    telemetry::warnings(|| {
        loaded.notices.iter().for_each(Notice::log);
        TlsFiles::new(&loaded.config).report_ends();
    })
}
