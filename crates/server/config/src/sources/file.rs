//! Settings from a YAML file. JSON is YAML, too.
//!
//! ```yaml
//! name: a                          # the name of a flag and a value of its type
//! heartbeat-interval: 100          # milliseconds, as for the flag
//! grpc-keepalive-interval: 2h      # a plain number would be nanoseconds, as in etcd
//! log-outputs: [stderr, /var/log/metastore.log]
//! listen-client-urls: http://127.0.0.1:2379,unix:///run/metastore.sock
//! client-transport-security: {cert-file: server.crt}   # --cert-file
//! ```
//!
//! Types are strict, as in etcd: `name: 3` is refused. A key without a value is unset. Case does not
//! matter in keys. The last of several equal keys counts, which causes a warning, and so does an unknown key.
//! Old and misplaced keys, which etcd does not read, are [lenient](crate::settings).

use std::collections::BTreeMap;
use std::path::Path;

use super::yaml::{self, Document, Node};
use crate::Loaded;
use crate::duration::GoDuration;
use crate::error::InvalidConfig;
use crate::flags::value::{Kind, Value};
use crate::flags::{self, Flag, FlagSupport};
use crate::notice::Notice;
use crate::sections;
use crate::settings::{Settings, Source};

/// Flags that are not keys: etcd reads them from the command line only.
pub(crate) const NOT_IN_FILES: [&str; 6] = [
    "config-file",
    "version",
    "strict-flags",
    "discovery-fallback",
    "raft-read-timeout",
    "raft-write-timeout",
];

/// Flags of etcd whose keys it does not check, and that protect nothing.
const UNCHECKED: [&str; 3] = ["socket-reuse-address", "socket-reuse-port", "v2-deprecation"];

/// What etcd reads in the sections for TLS.
const TLS_KEYS: [&str; 10] = [
    "allowed-cn",
    "allowed-hostname",
    "auto-tls",
    "cert-file",
    "client-cert-auth",
    "client-cert-file",
    "client-key-file",
    "key-file",
    "skip-client-san-verification",
    "trusted-ca-file",
];

/// A section of the file and the flags that its keys set.
struct Section {
    key: &'static str,
    /// The flag is this prefix and the key, unless `renamed` lists the key with its flag.
    prefix: &'static str,
    renamed: &'static [(&'static str, &'static str)],
    /// Keys without a flag that would be unsafe to ignore.
    refused: &'static [&'static str],
    /// Whether it configures TLS and nothing else.
    is_tls: bool,
    inner: &'static [Section],
}

const SECTIONS: [Section; 4] = [
    Section {
        renamed: &[
            ("allowed-cn", "client-cert-allowed-cn"),
            ("allowed-hostname", "client-cert-allowed-hostname"),
        ],
        is_tls: true,
        ..section("client-transport-security", "")
    },
    Section {
        renamed: &[
            ("allowed-cn", "peer-cert-allowed-cn"),
            ("allowed-hostname", "peer-cert-allowed-hostname"),
        ],
        is_tls: true,
        ..section("peer-transport-security", "peer-")
    },
    section("socket-options", "socket-"),
    // etcd has all but the token in `client`.
    Section {
        inner: &[
            Section { inner: &[SECURE, AUTH], ..section("client", "discovery-") },
            SECURE,
            AUTH,
        ],
        ..section("discovery-config", "discovery-")
    },
];

const SECURE: Section = section("secure", "discovery-");
const AUTH: Section = Section {
    renamed: &[("username", "discovery-user")],
    refused: &["token"],
    ..section("auth", "discovery-")
};

const fn section(key: &'static str, prefix: &'static str) -> Section {
    Section { key, prefix, renamed: &[], refused: &[], is_tls: false, inner: &[] }
}

pub(crate) fn read(path: &Path, mut given: Settings) -> Result<Loaded, InvalidConfig> {
    let bytes = std::fs::read(path)
        .map_err(|source| InvalidConfig::OpenFile { path: path.to_owned(), source })?;
    let Document { root, repeated, rest_line } = yaml::read(&bytes).map_err(|error| {
        InvalidConfig::Syntax { path: path.to_owned(), source: Box::new(error) }
    })?;
    let keys = match root {
        Node::Map(keys) => keys,
        Node::Null => BTreeMap::new(),
        _ => return Err(InvalidConfig::NoKeys { path: path.to_owned() }),
    };
    given.note(Notice::File(path.to_owned()));
    repeated.iter().for_each(|key| given.note(Notice::RepeatedKey(key.clone())));
    rest_line.into_iter().for_each(|line| given.note(Notice::RestOfFile { line }));
    match (read_keys(&keys, &mut given).and_then(|()| sections::from_given(given)), repeated) {
        // The value that does not count may be the one that is missing.
        (Err(source), Some(key)) => {
            Err(InvalidConfig::RepeatedKey { key, source: Box::new(source) })
        }
        (loaded, _) => Ok(Loaded { file: Some(path.to_owned()), ..loaded? }),
    }
}

fn read_keys(keys: &BTreeMap<String, Node>, given: &mut Settings) -> Result<(), InvalidConfig> {
    let mut sections = Vec::new();
    for (key, node) in keys {
        let key = key.to_ascii_lowercase();
        if let Some(section) = SECTIONS.iter().find(|section| section.key == key) {
            sections.push((section, node));
            continue;
        }
        let flag = flag_of(&key);
        let is_lenient = flag.is_some_and(flags::is_retired) || UNCHECKED.contains(&key.as_str());
        read_key(flag, &key, node, is_lenient, given)?;
    }
    // A section has precedence over the name of a flag, because etcd reads only the section.
    let mut sections = sections.into_iter();
    sections.try_for_each(|(section, node)| read_section(section, section.key, node, given))
}

fn read_section(
    section: &Section,
    path: &str,
    node: &Node,
    given: &mut Settings,
) -> Result<(), InvalidConfig> {
    let keys = match node {
        Node::Null => return Ok(()),
        Node::Map(keys) => keys,
        _ => return Err(type_error(path, "keys with values")),
    };
    for (key, node) in keys.iter().filter(|(_, node)| node.text() != Some("")) {
        let key = key.to_ascii_lowercase();
        let shown = format!("{path}.{key}");
        if let Some(inner) = section.inner.iter().find(|inner| inner.key == key) {
            read_section(inner, &shown, node, given)?;
            continue;
        }
        if section.refused.contains(&key.as_str()) {
            if !node.is_zero() {
                let why = "it has no effect; log in with username and password instead";
                return Err(InvalidConfig::Unsafe { setting: shown, why });
            }
            continue;
        }
        let renamed = section.renamed.iter().find(|(from, _)| *from == key);
        let name = renamed.map_or(format!("{}{key}", section.prefix), |(_, to)| (*to).to_owned());
        let is_misplaced = section.is_tls && !TLS_KEYS.contains(&key.as_str());
        let flag = flag_of(&name).filter(|flag| {
            !is_misplaced || flags::is_for_security(flag) && !given.is_set(flag.name)
        });
        read_key(flag, &shown, node, is_misplaced, given)?;
    }
    Ok(())
}

fn flag_of(key: &str) -> Option<&'static Flag> {
    flags::find(key).filter(|flag| match flag.support {
        // Old sample files contain `proxy: off` and similar keys, which etcd no longer reads.
        FlagSupport::Refused(_) | FlagSupport::Warned(_) if flags::is_retired(flag) => false,
        support => support != FlagSupport::Ignored && !NOT_IN_FILES.contains(&flag.name),
    })
}

fn read_key(
    flag: Option<&'static Flag>,
    shown: &str,
    node: &Node,
    is_lenient: bool,
    given: &mut Settings,
) -> Result<(), InvalidConfig> {
    let Some(flag) = flag else {
        given.note(Notice::UnknownKey(shown.to_owned()));
        return Ok(());
    };
    if *node == Node::Null || matches!(flag.kind, Kind::Choice(_)) && node.text() == Some("") {
        return Ok(());
    }
    if flag.kind == Kind::Duration && node.text().is_none() {
        given.without_unit.insert(flag.name);
    }
    let set = typed(flag, shown, node).map(|value| given.set(flag.name, value, Source::File));
    if is_lenient {
        given.tolerate(flag.name, shown, set);
        return Ok(());
    }
    set
}

fn typed(flag: &Flag, key: &str, node: &Node) -> Result<Value, InvalidConfig> {
    let invalid = |source| InvalidConfig::KeyValue { key: key.to_owned(), source };
    let parse = |text: &str| flag.parse(text).map_err(invalid);
    let wanted = |wanted| type_error(key, wanted);
    match (flag.kind, node, node.text()) {
        (Kind::Bool, ..) => node.bool().map(Value::Bool).ok_or_else(|| wanted("true or false")),
        (Kind::Int | Kind::Uint | Kind::Uint32, _, text) => {
            match (node.whole_number(), flag.unit()) {
                (Some(digits), _) => parse(&digits),
                (None, Some(unit)) => parse(text.ok_or_else(|| invalid(unit.error()))?),
                (None, None) => Err(wanted("a whole number")),
            }
        }
        (Kind::Duration, _, None) => {
            let nanos = node.whole_number().and_then(|digits| digits.parse().ok());
            Ok(Value::Duration(GoDuration(
                nanos.ok_or_else(|| wanted("whole nanoseconds, or a duration such as 90s"))?,
            )))
        }
        (Kind::Sequence | Kind::Texts, Node::List(items), _) => {
            let items: Option<Vec<_>> =
                items.iter().map(|item| item.text().map(str::to_owned)).collect();
            items.map(Value::Texts).ok_or_else(|| wanted("a list of texts"))
        }
        (Kind::Sequence, ..) => Err(wanted("a list of texts")),
        // `enable-rest: off` looks like a boolean.
        (Kind::Choice(_), Node::Plain(text), _) => parse(text),
        (_, _, Some(text)) => parse(text),
        (_, _, None) => Err(wanted("a text (put it in quotes)")),
    }
}

fn type_error(key: &str, wanted: &'static str) -> InvalidConfig {
    InvalidConfig::KeyType { key: key.to_owned(), wanted }
}
