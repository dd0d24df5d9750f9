//! The flags of an embedded member: those of the binary, with defaults for port 0, and without those that act on the process.

use std::path::{Path, absolute};

use config::{Arguments, Config, InvalidConfig, KeySource, Loaded, Request, Url, Value, chain};

const FREE_PORT: &str = "http://127.0.0.1:0";

/// With any of these, the member expects others at a known address.
const CLUSTER_FLAGS: [&str; 5] = [
    "rejoin",
    "initial-advertise-peer-urls",
    "initial-cluster",
    "discovery-srv",
    "discovery-endpoints",
];

/// Reads and checks the flags. It reads no environment variable.
pub(super) fn load(flags: Vec<String>) -> Result<Box<Loaded>, String> {
    let flags = [defaults(&parse(&flags)?), flags].concat();
    embed(Config::load(&parse(&flags)?, &[]))
}

/// Reads the configuration file again for a restart, as the binary does. The member stays in its directories.
pub(super) fn load_again(before: Box<Loaded>) -> Result<Box<Loaded>, String> {
    let Some(file) = before.file.clone() else { return Ok(before) };
    let mut loaded = embed(Config::read_file(file))?;
    (loaded.config.data_dir, loaded.config.log_dir) =
        (before.config.data_dir, before.config.log_dir);
    Ok(loaded)
}

fn embed(loaded: Result<Loaded, InvalidConfig>) -> Result<Box<Loaded>, String> {
    let mut loaded = Box::new(loaded.map_err(|error| chain(&error))?);
    let config = &mut loaded.config;
    let has_key_command = matches!(config.encryption_key, Some(KeySource::Command(_)));
    for (is_set, flag, effect) in [
        (config.locks_memory, "memory-mlock", "lock the memory of the whole process"),
        (config.diagnosis.shows_stacks, "enable-pprof", "install a signal handler"),
        (has_key_command, "encryption-key-command", "execute a program"),
    ] {
        if is_set {
            return Err(format!("an embedded member does not take --{flag}, which would {effect}"));
        }
    }
    config.is_embedded = true;
    // The program may change its working directory before a restart.
    for path in config.log_dir.iter_mut().chain(&mut loaded.file).chain([&mut config.data_dir]) {
        *path = absolute(&path).map_err(|error| format!("find {}: {error}", path.display()))?;
    }
    Ok(loaded)
}

/// A member in `folder` that takes little space and few open files, because tests run many at a time.
pub(super) fn temporary(folder: &Path, more: Vec<String>) -> Result<Box<Loaded>, String> {
    let folder = folder.to_str().ok_or("the path of the temporary directory is not UTF-8")?;
    let mut flags = vec![
        format!("--data-dir={folder}/data"),
        format!("--listen-client-urls={FREE_PORT}"),
        "--unsafe-no-fsync".to_owned(),
        "--log-segment-bytes=1048576".to_owned(),
        "--client-threads=1".to_owned(),
    ];

    let given = parse(&more)?;
    if let Some(flag) =
        ["data-dir", "wal-dir", "config-file"].into_iter().find(|it| given.get(it).is_some())
    {
        return Err(format!("a temporary member takes no --{flag}: use Member::start"));
    }
    // The members of one cluster need the same token.
    if given.get("initial-cluster").is_none() {
        flags.push(format!("--initial-cluster-token={folder}"));
    }

    flags.extend(more);
    load(flags)
}

fn parse(flags: &[String]) -> Result<Arguments, String> {
    match Request::parse(flags).map_err(|error| chain(&error))? {
        Request::Start(arguments) => Ok(arguments),
        Request::Help | Request::Version => Err("--help and --version start no member".to_owned()),
    }
}

/// A member advertises the URLs on which it listens. If it is alone and takes a free port for clients, it takes no fixed one for peers.
fn defaults(given: &Arguments) -> Vec<String> {
    let urls = |flag| match given.get(flag) {
        Some(Value::Urls(urls)) if !urls.is_empty() => Some(urls),
        _ => None,
    };
    // For a wildcard, the empty flag leads to the binary's default.
    let is_reachable = |url: &&Url| !matches!(url.host(), Some("0.0.0.0" | "::" | ""));
    let list = |urls: &Vec<Url>| {
        urls.iter().filter(is_reachable).map(Url::as_str).collect::<Vec<_>>().join(",")
    };
    let clients = urls("listen-client-urls");
    let has_fixed_port =
        clients.is_none_or(|urls| urls.iter().any(|url| url.port().is_some_and(|port| port != 0)));
    let is_alone = CLUSTER_FLAGS.iter().all(|flag| given.get(flag).is_none());
    let peers = urls("listen-peer-urls")
        .map(list)
        .or_else(|| (is_alone && !has_fixed_port).then(|| FREE_PORT.to_owned()));
    let defaults = [
        ("advertise-client-urls", clients.map(list)),
        ("listen-peer-urls", peers.clone()),
        ("initial-advertise-peer-urls", peers.filter(|urls| !urls.is_empty())),
    ];
    let missing = defaults.into_iter().filter(|(flag, _)| given.get(flag).is_none());
    missing.filter_map(|(flag, urls)| Some(format!("--{flag}={}", urls?))).collect()
}
