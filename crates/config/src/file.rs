//! Settings from a YAML file. JSON is YAML, too.
//!
//! ```yaml
//! name: a                          # the name of a flag and a value of its type
//! heartbeat-interval: 100          # milliseconds, as for the flag
//! grpc-keepalive-interval: 7200000000000   # a duration in nanoseconds; "2h" is accepted as well
//! log-outputs: [stderr, /var/log/metastore.log]
//! listen-client-urls: http://127.0.0.1:2379,unix:///run/metastore.sock
//! client-transport-security: {cert-file: server.crt}   # --cert-file
//! ```
//!
//! Types are strict, as in etcd: `name: 3` is refused. A key without a value is unset. Case does not
//! matter in keys. The last of several equal keys counts, which causes a warning, and so does an unknown key.

use std::path::{Path, PathBuf};

use serde_json::{Map, Value as Json};

use super::Loaded;
use super::duration::GoDuration;
use super::error::InvalidConfig;
use super::flags::{self, Flag, FlagSupport};
use super::notice::Notice;
use super::repeated_key::RepeatedKey;
use super::settings::{Settings, Source};
use super::value::{Kind, Value};

/// Flags that are not keys: etcd reads them from the command line only.
pub(super) const NOT_IN_FILES: [&str; 6] = [
    "config-file",
    "version",
    "strict-flags",
    "discovery-fallback",
    "raft-read-timeout",
    "raft-write-timeout",
];

/// A section of the file and the flags that its keys set.
struct Section {
    key: &'static str,
    /// The flag is this prefix and the key, unless `renamed` lists the key with its flag.
    prefix: &'static str,
    renamed: &'static [(&'static str, &'static str)],
    /// Keys without a flag that would be unsafe to ignore.
    refused: &'static [&'static str],
}

const SECTIONS: [Section; 6] = [
    Section {
        key: "client-transport-security",
        prefix: "",
        renamed: &[("allowed-hostname", "client-cert-allowed-hostname")],
        refused: &["allowed-cn"],
    },
    Section {
        key: "peer-transport-security",
        prefix: "peer-",
        renamed: &[
            ("client-cert-file", "peer-client-cert-file"),
            ("allowed-cn", "peer-cert-allowed-cn"),
            ("allowed-hostname", "peer-cert-allowed-hostname"),
        ],
        refused: &[],
    },
    Section { key: "socket-options", prefix: "socket-", renamed: &[], refused: &[] },
    Section { key: "discovery-config", prefix: "discovery-", renamed: &[], refused: &[] },
    Section { key: "discovery-config.secure", prefix: "discovery-", renamed: &[], refused: &[] },
    Section {
        key: "discovery-config.auth",
        prefix: "discovery-",
        renamed: &[("username", "discovery-user")],
        refused: &["token"],
    },
];

const NO_EFFECT: &str = "it has no effect yet, and ignoring it would be unsafe";

/// Reads the settings of a file, and makes a configuration of them with `build`.
pub(super) fn read(
    path: &Path,
    build: impl FnOnce(Settings) -> Result<Loaded, InvalidConfig>,
) -> Result<Loaded, InvalidConfig> {
    let text = std::fs::read_to_string(path)
        .map_err(|source| InvalidConfig::OpenFile { path: path.to_owned(), source })?;
    let keys = keys(&text, path)?;
    let repeated = RepeatedKey::first_in(&text);
    let mut given = Settings::default();
    given.note(Notice::File(path.to_owned()));
    repeated.iter().for_each(|key| given.note(Notice::RepeatedKey(key.clone())));
    match (read_keys(keys, &mut given).and_then(|()| build(given)), repeated) {
        // The value that does not count may be the one that is missing.
        (Err(source), Some(key)) => {
            Err(InvalidConfig::RepeatedKey { key, source: Box::new(source) })
        }
        (loaded, _) => loaded,
    }
}

fn read_keys(keys: Map<String, Json>, given: &mut Settings) -> Result<(), InvalidConfig> {
    for (key, json) in keys {
        let key = key.to_ascii_lowercase();
        match SECTIONS.iter().find(|section| section.key == key) {
            Some(section) => read_section(section, &json, given)?,
            None => read_key(&key, &key, &json, given)?,
        }
    }
    Ok(())
}

fn keys(text: &str, path: &Path) -> Result<Map<String, Json>, InvalidConfig> {
    let mut options = serde_saphyr::Options::default();
    options.duplicate_keys = serde_saphyr::options::DuplicateKeyPolicy::LastWins;
    let parsed: Json = if text.trim().is_empty() {
        Json::Null
    } else {
        serde_saphyr::from_str_with_options(text, options).map_err(|error| {
            InvalidConfig::Syntax { path: path.to_owned(), source: Box::new(error) }
        })?
    };
    match parsed {
        Json::Object(keys) => Ok(keys),
        Json::Null => Ok(Map::new()),
        _ => Err(InvalidConfig::NoKeys { path: PathBuf::from(path) }),
    }
}

fn read_section(section: &Section, json: &Json, given: &mut Settings) -> Result<(), InvalidConfig> {
    let keys = match json {
        Json::Null => return Ok(()),
        Json::Object(keys) => keys,
        _ => return Err(type_error(section.key, "keys with values")),
    };
    for (key, json) in keys {
        let key = key.to_ascii_lowercase();
        let shown = format!("{}.{key}", section.key);
        if let Some(inner) = SECTIONS.iter().find(|inner| inner.key == shown) {
            read_section(inner, json, given)?;
            continue;
        }
        if section.refused.contains(&key.as_str()) {
            if !is_zero(json) {
                return Err(InvalidConfig::Unsafe { setting: shown, why: NO_EFFECT });
            }
            continue;
        }
        let renamed = section.renamed.iter().find(|(from, _)| *from == key);
        let name = renamed.map_or(format!("{}{key}", section.prefix), |(_, to)| (*to).to_owned());
        read_key(&name, &shown, json, given)?;
    }
    Ok(())
}

/// Whether a value is null, false, zero, empty, or contains only such values.
fn is_zero(json: &Json) -> bool {
    match json {
        Json::Null => true,
        Json::Bool(value) => !value,
        Json::Number(number) => number.as_f64() == Some(0.0),
        Json::String(text) => text.is_empty(),
        Json::Array(items) => items.iter().all(is_zero),
        Json::Object(keys) => keys.values().all(is_zero),
    }
}

fn read_key(
    name: &str,
    shown: &str,
    json: &Json,
    given: &mut Settings,
) -> Result<(), InvalidConfig> {
    let is_key = |flag: &&Flag| match flag.support {
        // Old sample files contain `proxy: off` and similar keys, which etcd no longer reads.
        FlagSupport::Refused(_) | FlagSupport::Warned(_) if flags::is_retired(flag) => false,
        support => support != FlagSupport::Ignored && !NOT_IN_FILES.contains(&flag.name),
    };
    let Some(flag) = flags::find(name).filter(is_key) else {
        given.note(Notice::UnknownKey(shown.to_owned()));
        return Ok(());
    };
    if !json.is_null() {
        given.set(flag.name, typed(flag, shown, json)?, Source::File);
    }
    Ok(())
}

fn typed(flag: &Flag, key: &str, json: &Json) -> Result<Value, InvalidConfig> {
    let text = |text: &str| {
        let parsed = flag.kind.parse(text);
        parsed.map_err(|source| InvalidConfig::KeyValue { key: key.to_owned(), source })
    };
    match (flag.kind, json) {
        (Kind::Bool, Json::Bool(value)) => Ok(Value::Bool(*value)),
        (Kind::Bool, _) => Err(type_error(key, "true or false")),
        (Kind::Int | Kind::Uint | Kind::Uint32, Json::Number(number)) => {
            text(&whole_number(number).ok_or_else(|| type_error(key, "a whole number"))?)
        }
        (Kind::Int | Kind::Uint | Kind::Uint32, _) => Err(type_error(key, "a whole number")),
        (Kind::Duration, Json::Number(number)) => {
            let nanos = whole_number(number).and_then(|digits| digits.parse().ok());
            let nanos = nanos.ok_or_else(|| type_error(key, "whole nanoseconds"))?;
            Ok(Value::Duration(GoDuration(nanos)))
        }
        (Kind::Duration, Json::String(value)) => text(value),
        (Kind::Duration, _) => Err(type_error(key, "whole nanoseconds")),
        (Kind::Sequence | Kind::Texts, Json::Array(items)) => {
            let items: Option<Vec<_>> =
                items.iter().map(|i| i.as_str().map(str::to_owned)).collect();
            items.map(Value::Texts).ok_or_else(|| type_error(key, "a list of texts"))
        }
        (Kind::Sequence, _) => Err(type_error(key, "a list of texts")),
        (_, Json::String(value)) => text(value),
        (_, _) => Err(type_error(key, "a text (put it in quotes)")),
    }
}

/// The digits of an integer, which may be written as `1000` or `1e3`.
fn whole_number(number: &serde_json::Number) -> Option<String> {
    if number.is_i64() || number.is_u64() {
        return Some(number.to_string());
    }
    // Above 2^53 a float does not represent every integer.
    number.as_f64().filter(|f| f.fract() == 0.0 && f.abs() <= 9e15).map(|f| format!("{f:.0}"))
}

fn type_error(key: &str, wanted: &'static str) -> InvalidConfig {
    InvalidConfig::KeyType { key: key.to_owned(), wanted }
}
