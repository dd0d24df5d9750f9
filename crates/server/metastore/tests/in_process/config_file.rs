//! Configuration files, compared with etcd's.

use std::path::{Path, PathBuf};

use config::flags::{self, FlagSupport};
use config::{Config, Discovery, InvalidConfig, Loaded, LogOutput, Notice, chain};
use metastore::cli::{Outcome, decide};
use tempfile::TempDir;

struct File {
    path: PathBuf,
    _directory: TempDir,
}

fn file(text: &str) -> File {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("config.yaml");
    std::fs::write(&path, text).expect("a file");
    File { path, _directory: directory }
}

fn load(path: &Path) -> Result<Loaded, String> {
    let flag = format!("--config-file={}", path.display());
    Config::from_flags(&[&flag]).map_err(|error| chain(&error))
}

fn loaded(text: &str) -> Loaded {
    load(&file(text).path).unwrap_or_else(|error| panic!("{text}: {error}"))
}

/// The notices after the first, which names the file.
fn notices(text: &str) -> Vec<Notice> {
    let mut notices = loaded(text).notices;
    assert!(matches!(notices.remove(0), Notice::File(_)));
    notices
}

const HEAD_OF_METASTORE_YAML: &str = "\
# All settings of a member, with their defaults: metastore --config-file metastore.yaml
#
# To change a setting, remove the # before its name. The names are those of the flags, which are not read
# if there is a file. Numbers stand bare, and all texts are in quotes. `metastore config check` finds
# mistakes, and `metastore config show` prints the settings of a start with flags in this form.
#
# development.yaml, production.yaml and cluster/m1.yaml are examples with few settings. A test writes this
# file from the table of flags.
";

/// `UPDATE_GOLDENFILES=1 cargo test -p metastore config_file` rewrites `deploy/config/metastore.yaml`.
#[test]
fn the_documented_file_contains_all_settings_with_their_defaults() {
    let defaults = Config::from_flags(&[]).expect("no flags");
    let mut text = HEAD_OF_METASTORE_YAML.to_owned();
    for group in flags::GROUPS {
        let mut entries = String::new();
        for flag in group.flags.iter().filter(|flag| flag.support == FlagSupport::Works) {
            if let Some(entry) = defaults.settings.entry(flag) {
                entries += &format!("\n{}#{entry}\n", comment(flag.help));
            }
        }
        if !entries.is_empty() {
            text += &format!("\n# --- {} {}\n{entries}", group.title, "-".repeat(60));
        }
    }
    let path = deploy("metastore.yaml");
    if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
        std::fs::write(&path, &text).expect("written");
    }
    assert_eq!(std::fs::read_to_string(path).expect("the file"), text);

    // Each entry is what a file may contain.
    let entries = text.lines().filter_map(|line| line.strip_prefix('#'));
    let entries = entries.filter(|line| line.starts_with(|c: char| c.is_ascii_lowercase()));
    let entries: Vec<&str> = entries.collect();
    assert!(entries.len() > 80, "{} entries", entries.len());
    let Loaded { config, notices, .. } = loaded(&entries.join("\n"));
    assert_eq!(notices.len(), 1, "{notices:?}");
    // RocksDB's sizes also record whether they were set, which they are here.
    let values = |config: &Config| {
        let text = format!("{config:#?}");
        text.lines().filter(|line| !line.contains("has_default_")).collect::<String>()
    };
    assert_eq!(values(&config), values(&defaults.config));
}

/// A text as lines of a comment.
fn comment(text: &str) -> String {
    let mut lines = vec![String::from("#")];
    for word in text.split(' ') {
        if lines.last().expect("it begins with one").len() + word.len() > 100 {
            lines.push(String::from("#"));
        }
        let line = lines.last_mut().expect("it begins with one");
        line.push(' ');
        line.push_str(word);
    }
    lines.iter().map(|line| format!("{line}\n")).collect()
}

fn deploy(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../deploy/config").join(name)
}

#[test]
fn the_examples_are_valid_without_a_warning() {
    let names = ["development", "production", "cluster/m1", "cluster/m2", "cluster/m3"];
    for path in names.map(|name| deploy(&format!("{name}.yaml"))) {
        let notices = load(&path).expect("an example").notices;
        assert_eq!(notices, [Notice::File(path)]);
    }
}

/// Outputs and exit code of `metastore config …`.
fn command(words: &[&str], variables: &[(&str, &str)]) -> (String, String, u8) {
    let words = ["metastore", "config"].iter().chain(words);
    let variables: Vec<_> =
        variables.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    match decide(words.map(Into::into), &variables) {
        Outcome::Print { stdout, stderr, code } => (stdout, stderr, code),
        _ => panic!("something was started"),
    }
}

#[test]
fn a_configuration_is_checked_without_a_start() {
    let valid = "the configuration is valid\n".to_owned();
    let good = file("name: a\nmax-wals: 7\nunsafe-no-fsync: true\n");
    let path = good.path.to_str().expect("text");
    let (stdout, stderr, code) = command(&["check", "--config-file", path], &[]);
    assert_eq!((stdout, code), (valid.clone(), 0));
    assert!(stderr.starts_with("WARN writes are not synced to disk"), "{stderr}");
    assert_eq!(stderr.lines().count(), 1, "{stderr}");
    assert_eq!(command(&["check"], &[("ETCD_NAME", "a")]), (valid, String::new(), 0));

    let certificate = ["check", "--cert-file=/nonexistent/a.pem", "--key-file=/nonexistent/a.key"];
    for (words, message, expected) in [
        (&["check", "--heartbeat-interval=0"][..], "--heartbeat-interval must be >0", 1),
        (&certificate, "TLS for clients: read the key in /nonexistent/a.key", 1),
        (&["check", "--bogus"], "flag provided but not defined: -bogus", 2),
        (&["chekc"], "Usage:", 2),
        (&[], "Usage:", 2),
    ] {
        let (stdout, stderr, code) = command(words, &[]);
        assert_eq!((stdout.as_str(), code), ("", expected), "{words:?}");
        assert!(stderr.contains(message), "{stderr}");
    }
}

#[test]
fn an_unknown_name_fails_the_check_and_stops_no_member() {
    let misspelt = file("backup_store: /backups\nclient-transport-security: {certfile: a}\n");
    let path = misspelt.path.to_str().expect("text");
    assert!(load(&misspelt.path).is_ok());

    for (words, variables, names) in [
        (
            &["check", "--config-file", path][..],
            &[][..],
            "backup_store, client-transport-security.certfile",
        ),
        (&["check"], &[("ETCD_BACKUP_STOR", "canary")], "ETCD_BACKUP_STOR"),
        (&["check"], &[("ETCD_REQUIRE_AUTH", "canary")], "ETCD_REQUIRE_AUTH"),
        (
            &["check"],
            &[("ETCD_SERVICE_HOST", "a"), ("METASTORE_PORT_2379_TCP", "a"), ("ETCD_NAM", "a")],
            "ETCD_NAM",
        ),
        (
            &["check", "--config-file", path],
            &[("ETCD_REGION", "canary"), ("ETCD_NAME", "a")],
            "ETCD_REGION, backup_store, client-transport-security.certfile",
        ),
        (
            &["check", "--config-file", path],
            &[("METASTORE_ENCRYPTON", "canary")],
            "METASTORE_ENCRYPTON, backup_store, client-transport-security.certfile",
        ),
    ] {
        let (stdout, stderr, code) = command(words, variables);

        assert_eq!((stdout.as_str(), code), ("", 1), "{stderr}");
        assert!(stderr.ends_with(&format!("remove them: {names}\n")), "{stderr}");
        assert!(!stderr.contains("canary"), "{stderr}");
    }
}

#[test]
fn a_setting_of_metastore_beside_a_file_is_an_error() {
    let settings = file("name: a\n");
    let path = settings.path.to_str().expect("text");

    for (flag, variable, rejected) in [
        ("--encryption-key-file=a", ("", ""), Some("--encryption-key-file")),
        ("--backup-store=/a", ("", ""), Some("--backup-store")),
        ("--name=b", ("METASTORE_DATA_DIR", "/a"), Some("METASTORE_DATA_DIR")),
        ("--name=b", ("ETCD_ENCRYPTION_KEY_FILE", "a"), Some("ETCD_ENCRYPTION_KEY_FILE")),
        ("--name=b", ("ETCD_REQUIRE_AUTH", "true"), Some("ETCD_REQUIRE_AUTH")),
        ("--name=b", ("ETCD_ROOT_PASSWORD_FILE", "a"), Some("ETCD_ROOT_PASSWORD_FILE")),
        ("--name=b", ("ETCD_CLIENT_CERT_ALLOWED_CN", "a"), Some("ETCD_CLIENT_CERT_ALLOWED_CN")),
        ("--name=b", ("ETCD_BACKUP_STORE", "/a"), Some("ETCD_BACKUP_STORE")),
        ("--name=b", ("METASTORE_DATA_DIR", ""), None),
        ("--name=b", ("METASTORE_SERVICE_HOST", "a"), None),
        ("--strict-flags", ("METASTORE_CONFIG_FILE", path), None),
        ("--enable-v2", ("ETCD_REGION", "east"), None),
        ("-v=2", ("ETCD_DATA_DIR", "/a"), None),
    ] {
        let (_, stderr, code) = command(&["show", "--config-file", path, flag], &[variable]);

        assert_eq!(code, u8::from(rejected.is_some()), "{flag} {variable:?}: {stderr}");
        assert!(
            rejected.is_none_or(|it| stderr.contains(&format!("{it} is not read"))),
            "{stderr}"
        );
    }
}

#[test]
fn all_settings_are_shown_with_their_sources() {
    let (text, _, code) = command(&["show", "--name=a"], &[("METASTORE_MAX_TXN_OPS", "7")]);
    assert_eq!(code, 0);
    let from_file = file("name: b\ndiscovery-password: canary\n");
    let path = from_file.path.to_str().expect("text");
    let (of_file, _, code) = command(&["show", "--config-file", path], &[]);
    assert_eq!(code, 0);
    for (text, line) in [
        (&text, "name: \"a\" # --name"),
        (&text, "max-txn-ops: 7 # METASTORE_MAX_TXN_OPS"),
        (&text, "#max-leases: 10000000 # default"),
        (&of_file, "name: \"b\" # file"),
        (&of_file, "#discovery-password: (a secret) # file"),
    ] {
        assert!(text.lines().any(|shown| shown == line), "{line} in\n{text}");
    }
    assert!(!of_file.contains("canary"));
}

#[test]
fn keys_set_flags() {
    let config = loaded(
        "name: a\nsnapshot-count: 55\nmax-txn-ops: 1e3\nquota-backend-bytes: -1\n\
         unsafe-no-fsync: true\nwatch-progress-notify-interval: 600000000\n\
         warning-apply-duration: \"2s\"\nlog-outputs: [stdout, /tmp/a.log]\nheartbeat-interval: 50\n\
         listen-client-urls: http://127.0.0.1:1,unix:///tmp/a.sock\n\
         advertise-client-urls: http://a:1\nauto-compaction-retention: \"1\"\n",
    )
    .config;
    assert_eq!((config.name.as_str(), config.limits.txn_ops), ("a", 1000));
    assert_eq!((config.limits.quota_bytes, config.log.sync), (None, false));
    assert_eq!(config.watch_progress_interval.as_millis(), 600);
    assert_eq!((config.slow_apply.as_secs(), config.raft.heartbeat.as_millis()), (2, 50));
    assert_eq!(config.logging.outputs, [LogOutput::File("/tmp/a.log".into()), LogOutput::Stdout]);
    assert_eq!(config.listen.client.len(), 2);
}

#[test]
fn json_is_accepted_and_case_does_not_matter_in_keys() {
    let config = loaded("{\n\t\"Name\": \"a\",\n\t\"MAX-TXN-OPS\": 7\n}\n").config;
    assert_eq!((config.name.as_str(), config.limits.txn_ops), ("a", 7));
}

#[test]
fn an_empty_value_means_unset_and_the_last_of_equal_keys_counts() {
    for text in ["", "# only a comment\n", "name:\nmax-txn-ops: null\n"] {
        let config = loaded(text).config;
        assert_eq!((config.name.as_str(), config.limits.txn_ops), ("default", 128), "{text:?}");
    }
    assert_eq!(loaded("name: a\nname: b\n").config.name, "b");
}

#[test]
fn a_key_that_stands_twice_is_named_with_its_lines() {
    let [Notice::RepeatedKey(key)] = &notices("name: a\nname: b\n")[..] else {
        panic!("one notice")
    };
    let counts =
        "stands twice in the configuration file, on lines 1 and 3, and only the last one counts";
    assert_eq!(key.to_string(), format!("key name {}", counts.replace('3', "2")));
    let section = "peer-transport-security";
    let error =
        load(&file(&format!("{section}:\n  cert-file: a\n{section}:\n  key-file: b\n")).path);
    let error = error.expect_err("the first section does not count");
    assert!(error.starts_with(&format!("key {section} {counts}: KeyFile and CertFile")), "{error}");
}

#[test]
fn a_value_of_another_type_is_refused() {
    for (text, message) in [
        ("name: 3", "key name of the configuration file takes a text (put it in quotes)"),
        (
            "auto-compaction-retention: 1",
            "key auto-compaction-retention of the configuration file takes a text (put it in quotes)",
        ),
        ("max-txn-ops: 10m", "key max-txn-ops of the configuration file takes a whole number"),
        (
            "snapshot-count: \"5\"",
            "key snapshot-count of the configuration file takes a whole number",
        ),
        (
            "snapshot-count: 1.5",
            "key snapshot-count of the configuration file takes a whole number",
        ),
        ("max-txn-ops: -1", "key max-txn-ops of the configuration file: parse error"),
        ("pre-vote: \"true\"", "key pre-vote of the configuration file takes true or false"),
        ("log-outputs: stderr", "key log-outputs of the configuration file takes a list of texts"),
        ("log-outputs: [1]", "key log-outputs of the configuration file takes a list of texts"),
        ("grpc-keepalive-interval: 10", ""),
        (
            "grpc-keepalive-interval: 1.5",
            "key grpc-keepalive-interval of the configuration file takes whole nanoseconds, or a duration such as 90s",
        ),
        (
            "grpc-keepalive-interval: 10q",
            "key grpc-keepalive-interval of the configuration file: parse error: expected a duration such as 500ms, 90s, 12h or 30d",
        ),
        (
            "initial-cluster-state: foo",
            "key initial-cluster-state of the configuration file: invalid value",
        ),
        (
            "feature-gates: Foo=true",
            "key feature-gates of the configuration file: unrecognized feature gate: Foo",
        ),
        (
            "listen-client-urls: foo",
            "key listen-client-urls of the configuration file: URL scheme must be http, https, unix, or unixs: foo",
        ),
        (
            "socket-options: 1",
            "key socket-options of the configuration file takes keys with values",
        ),
    ] {
        let outcome = load(&file(text).path).map(|_| ());
        let expected = if message.is_empty() { Ok(()) } else { Err(message.to_owned()) };
        assert_eq!(outcome, expected, "{text}");
    }
}

#[test]
fn a_value_with_a_unit_means_the_same_in_a_flag_and_in_a_file() {
    for (name, with_unit, as_in_etcd) in [
        ("quota-backend-bytes", "8GiB", "8589934592"),
        ("quota-backend-bytes", "1.5 GB", "1500000000"),
        ("quota-backend-bytes", "0x1B", "27"),
        ("max-header-bytes", "32Ki", "32768"),
        ("snapshot-bytes-per-second", "10MB", "10000000"),
        ("heartbeat-interval", "50ms", "50"),
        ("election-timeout", "2.5s", "2500"),
        ("auth-token-ttl", "1d", "86400"),
        ("auth-token-ttl", "10ms", "1"),
        ("cert-expiry-warning", "30d", "720h"),
        ("auto-compaction-retention", "2d", "48"),
    ] {
        let shown = |loaded: Loaded| format!("{:?}", loaded.config);
        let of_flag =
            |value| shown(Config::from_flags(&[&format!("--{name}={value}")]).expect(value));

        assert_ne!(of_flag(as_in_etcd), shown(loaded("")), "{name}");
        assert_eq!(of_flag(with_unit), of_flag(as_in_etcd), "{name}");
        assert_eq!(shown(loaded(&format!("{name}: {with_unit}"))), of_flag(as_in_etcd), "{name}");
    }
}

#[test]
fn an_invalid_size_or_duration_is_rejected_with_an_example() {
    for (text, part) in [
        ("quota-backend-bytes: 8 gigs", "2GiB"),
        ("quota-backend-bytes: 1.5", "2GiB"),
        ("quota-backend-bytes: '1.5'", "2GiB"),
        ("quota-backend-bytes: -1GiB", "2GiB"),
        ("max-header-bytes: 4GiB", "out of range"),
        ("election-timeout: 1GiB", "500ms"),
        ("backup-keep-for: 30 days", "30d"),
        ("backup-keep-for: '30'", "30d"),
    ] {
        let error = load(&file(text).path).expect_err(text);
        assert!(error.contains(part), "{text}: {error}");
    }
}

#[test]
fn a_plain_number_that_would_delete_files_is_rejected_with_its_right_spelling() {
    for (line, unit) in [
        ("backup-keep-for: 30", "d"),
        ("backup-keep-for: 2592000", "s"),
        ("backup-interval: 2592000", "s"),
        ("audit-log-kept-for: 90", "d"),
        ("audit-log-file-age: 7", "d"),
    ] {
        let error = load(&file(&format!("audit-log-keep: 50\n{line}")).path).expect_err(line);
        assert!(error.contains(&format!("`{line}{unit}`")), "{error}");
    }
}

#[test]
fn another_tiny_duration_keeps_its_meaning_with_a_warning() {
    for (flag, value, given) in [
        ("warning-apply-duration", "20", "20ns"),
        ("audit-log-file-age", "24", "24ns"),
        ("max-connection-age", "3600000", "3.6ms"),
        ("backup-keep-for", "30ms", "30ms"),
        ("backup-keep-for", "2592000000", "2.592s"),
    ] {
        let warning = Notice::TinyDuration { flag, given: given.to_owned() };
        assert_eq!(notices(&format!("{flag}: {value}")), [warning]);
    }

    for text in ["backup-keep-for: 0", "backup-keep-for: 2s", "warning-apply-duration: 100000000"] {
        assert_eq!(notices(text), [], "{text}");
    }
}

#[test]
fn a_missing_or_invalid_file_is_refused_with_its_name() {
    let missing = load(Path::new("/nonexistent/config")).expect_err("no file");
    assert!(missing.starts_with("open /nonexistent/config: No such file"), "{missing}");
    for text in ["a: [", "name: a\n- x\n", "{", "\u{0}"] {
        let error = load(&file(text).path).expect_err(text);
        assert!(error.starts_with("read configuration file /"), "{text:?}: {error}");
    }
    for text in ["- a\n", "only words", "7"] {
        let error = load(&file(text).path).expect_err(text);
        assert!(error.ends_with("does not hold keys with values"), "{text:?}: {error}");
    }
}

#[test]
fn unknown_keys_cause_a_notice_and_old_sample_files_are_accepted() {
    assert_eq!(notices("bogus-key: {a: [1]}\n"), [Notice::UnknownKey("bogus-key".into())]);
    let old = "proxy: 'off'\nproxy-failure-wait: 5000\nenable-v2: true\ndiscovery-fallback: 'proxy'\n\
               discovery:\ncors:\nwal-dir:\nforce-new-cluster: false\nstrict-reconfig-check: false\n\
               enable-pprof: true\nclient-transport-security: {cert-file: , auto-tls: false}\n";
    let notices = notices(old);
    let unknown = notices.iter().filter(|notice| matches!(notice, Notice::UnknownKey(_))).count();
    let not_yet = notices.iter().filter(|notice| matches!(notice, Notice::NoEffect { .. })).count();
    assert_eq!((unknown, not_yet, notices.len()), (5, 0, 5), "{notices:?}");
}

#[test]
fn security_settings_without_effect_are_refused_in_sections_as_well() {
    for (text, setting) in [
        ("discovery-config: {client: {auth: {token: a}}}", "discovery-config.client.auth.token"),
        ("discovery-config: {auth: {token: a}}", "discovery-config.auth.token"),
    ] {
        let error = load(&file(text).path).expect_err(text);
        assert!(
            error.starts_with(&format!("{setting} cannot be used with this version: ")),
            "{error}"
        );
    }
    let harmless = "client-transport-security: {allowed-cn: [], cert-file: ''}\n\
                    discovery-config: {auth: {username: ''}, secure: {insecure-transport: false}}\n";
    assert_eq!(notices(harmless), []);
    assert_eq!(notices("socket-options: {reuse-port: true, reuse-address: true}"), []);
}

#[test]
fn sections_configure_tls_and_discovery() {
    let config = loaded(
        "client-transport-security: {cert-file: a, key-file: b, client-cert-auth: true}\n\
         peer-transport-security:\n  auto-tls: true\n  client-cert-file: c\n  client-key-file: d\n",
    )
    .config;
    assert!(config.client_tls.certificate.is_some() && config.client_tls.client_cert_auth);
    assert!(config.peer_tls.certificate.is_some() && config.peer_tls.client_certificate.is_some());
    let config = loaded(
        "discovery-config:\n  token: t\n  endpoints: [a:1]\n  auth: {username: u, password: p}\n  \
         secure: {cacert: ca, insecure-transport: false}\n",
    )
    .config;
    let Some(Discovery::Service(service)) = config.initial_cluster.discovery else {
        panic!("the section names a service");
    };
    assert_eq!((service.token.as_str(), service.endpoints[0].as_str()), ("t", "https://a:1"));
    assert_eq!(service.login.map(|login| login.user), Some("u".to_owned()));
}

#[test]
fn a_file_replaces_flags_and_environment() {
    let file = file("max-txn-ops: 7\n");
    let path = file.path.display().to_string();
    let decided = |words: &[&str], variables: &[(&str, &str)]| {
        let variables: Vec<_> =
            variables.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
        match decide(words.iter().map(Into::into), &variables) {
            Outcome::Start(_, loaded) => loaded.config,
            Outcome::Backup(_)
            | Outcome::Offline(_)
            | Outcome::Ctl(_)
            | Outcome::Setup(_)
            | Outcome::Version(_) => {
                panic!("a command")
            }
            Outcome::Print { stderr, .. } => panic!("{stderr}"),
        }
    };
    let by_flag = decided(
        &["etcd", "--config-file", &path, "--name=b", "--auto-tls"],
        &[("ETCD_NAME", "c"), ("ETCD_MAX_TXN_OPS", "abc")],
    );
    assert_eq!((by_flag.name.as_str(), by_flag.limits.txn_ops), ("default", 7));
    for variable in ["ETCD_CONFIG_FILE", "METASTORE_CONFIG_FILE"] {
        let by_variable = decided(&["etcd", "--name=b"], &[(variable, &path)]);
        assert_eq!((by_variable.name.as_str(), by_variable.limits.txn_ops), ("default", 7));
    }
    let stray = Config::from_flags(&[&format!("--config-file={path}"), "stray"]);
    assert!(matches!(
        stray.expect_err("a stray word"),
        config::ConfigError::Invalid(InvalidConfig::Stray(_))
    ));
}
