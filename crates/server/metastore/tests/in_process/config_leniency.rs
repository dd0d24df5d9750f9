//! Odd settings with which etcd 3.7 starts. Each gives a usable configuration here, with a warning if it is not followed.

use std::time::Duration;

use config::{
    AllowedNames, AutoCompaction, BootstrapError, Config, Discovery, Loaded, LogLevel, Notice,
    Request, RestAccess, chain,
};

fn load(flags: &str, variables: &[(&str, &str)]) -> Result<Loaded, String> {
    let words: Vec<String> = flags.split_whitespace().map(str::to_owned).collect();
    let Ok(Request::Start(arguments)) = Request::parse(&words) else { panic!("{flags}") };
    let variables: Vec<_> =
        variables.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    Config::load(&arguments, &variables).map_err(|error| chain(&error))
}

fn of_flags(flags: &str) -> Loaded {
    load(flags, &[]).unwrap_or_else(|error| panic!("{flags}: {error}"))
}

fn of_file(text: &str) -> Loaded {
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, text).expect("written");
    Config::read_file(file.path().into())
        .unwrap_or_else(|error| panic!("{text}: {}", chain(&error)))
}

fn ignored(loaded: &Loaded) -> Vec<&str> {
    let settings = loaded.notices.iter().filter_map(|notice| match notice {
        Notice::Ignored { setting, .. } => Some(setting.as_str()),
        _ => None,
    });
    settings.collect()
}

fn is_default(loaded: &Loaded) -> bool {
    format!("{:?}", loaded.config) == format!("{:?}", of_flags("").config)
}

#[test]
fn a_bad_variable_that_etcd_does_not_read_is_ignored_unless_it_has_our_prefix() {
    for (name, value) in [
        ("ENABLE_V2", "yes"),
        ("DEBUG", "no"),
        ("PROXY", "on"),
        ("DISCOVERY", "https://discovery.example/a"),
        ("EXPERIMENTAL_COMPACT_HASH_CHECK_TIME", "0"),
        ("EXPERIMENTAL_ENABLE_LEASE_CHECKPOINT_PERSIST", "true"),
        ("ENGINE", "canary"),
        ("REQUEST_TIMEOUT", "5"),
        ("READER_THREADS", "0"),
        ("LOGIN_DELAY_MAX", "1h"),
    ] {
        let variable = format!("ETCD_{name}");
        let loaded = load("", &[(&variable, value)]).expect(name);
        assert_eq!((ignored(&loaded), loaded.notices.len()), (vec![variable.as_str()], 1));
        assert!(is_default(&loaded) && !format!("{:?}", loaded.notices).contains("canary"));
        let ours = format!("METASTORE_{name}");
        load("", &[(&ours, value)]).expect_err(name);
        load("", &[(&ours, value), (&variable, value)]).expect_err(name);
    }
}

#[test]
fn such_a_variable_yields_to_others_and_takes_nothing_with_it() {
    let variables = [
        ("ETCD_BACKUP_INTERVAL", "0s"),
        ("ETCD_BACKUP_STORE", "b"),
        ("ETCD_MAX_LEASES", "1"),
        ("ETCD_MAX_WATCHES", "1"),
        ("METASTORE_MAX_WATCHES", "3"),
    ];
    let loaded = load("--max-leases=2", &variables).expect("it starts");
    assert_eq!(ignored(&loaded), ["ETCD_MAX_LEASES", "ETCD_MAX_WATCHES", "ETCD_BACKUP_INTERVAL"]);
    let Config { limits, backup, .. } = loaded.config;
    assert_eq!((limits.leases, limits.watches, backup.expect("a store").store), (2, 3, "b".into()));
}

#[test]
fn a_bad_key_that_etcd_does_not_read_is_ignored() {
    for (text, key) in [
        ("debug: 'false'", "debug"),
        ("v2-deprecation: not-yet", "v2-deprecation"),
        ("experimental-compact-hash-check-time: 0", "experimental-compact-hash-check-time"),
        (
            "client-transport-security: {cipher-suites: a}",
            "client-transport-security.cipher-suites",
        ),
    ] {
        let loaded = of_file(text);
        assert_eq!((ignored(&loaded), is_default(&loaded)), (vec![key], true));
    }
    assert!(is_default(&of_file("client-transport-security: {data-dir: elsewhere}")));
}

#[test]
fn the_settings_of_etcd_3_4_are_accepted() {
    let line = "--logger=capnslog --discovery-fallback=proxy --next-cluster-version-compatible";
    assert!(is_default(&of_flags(line)));
    assert!(is_default(&of_file("logger: capnslog")));
    load("--logger=capnslog --strict-flags", &[]).expect_err("etcd 3.7 rejects it");
    let variable = load("", &[("ETCD_LOG_OUTPUT", "stdout")]).expect("it starts");
    for loaded in [of_flags("--log-output=stdout"), of_file("log-output: [stdout]"), variable] {
        let expected = of_flags("--log-outputs=stdout").config;
        assert_eq!(format!("{:?}", loaded.config), format!("{expected:?}"));
    }
}

#[test]
fn empty_values_mean_the_defaults() {
    let names = ["listen-client-urls", "advertise-client-urls", "initial-advertise-peer-urls"];
    let flags = names.map(|name| format!("--{name}= ")).concat();
    assert!(is_default(&of_flags(&format!("{flags} --log-level="))));
    let keys = names.map(|name| format!("{name}: ''\n")).concat();
    assert!(is_default(&of_file(&format!("{keys}initial-cluster-state: ''\nlog-level: ''"))));
    assert!(is_default(&of_flags("--warning-unary-request-duration=0")));
    assert_eq!(of_flags("--max-concurrent-streams=0").config.limits.streams, u32::MAX);
}

#[test]
fn numbers_beyond_our_bounds_are_replaced_with_a_warning() {
    for (flag, given, used) in [
        ("bcrypt-cost", "0", "10"),
        ("bcrypt-cost", "99", "10"),
        ("max-request-bytes", "0x7fffffff", "134217728"),
        ("max-txn-ops", "100000000", "16777216"),
        ("self-signed-cert-validity", "0", "1"),
        ("grpc-keepalive-interval", "10ns", "1s"),
    ] {
        let Loaded { config, notices, .. } = of_flags(&format!("--{flag}={given}"));
        assert!(notices.contains(&Notice::Adjusted { flag, used: used.to_owned() }), "{notices:?}");
        let expected = of_flags(&format!("--{flag}={used}")).config;
        assert_eq!(format!("{config:?}"), format!("{expected:?}"));
    }
    for retention in ["2562048", "-1h", "5m --auto-compaction-mode=revision"] {
        let loaded = of_flags(&format!("--auto-compaction-retention={retention}"));
        assert_eq!(ignored(&loaded), ["--auto-compaction-retention"]);
        assert_eq!(loaded.config.auto_compaction, AutoCompaction::Off);
    }
}

#[test]
fn the_settings_of_the_log_may_have_any_case() {
    let rotation = r#"--log-rotation-config-json={"MaxAge":2,"maxsize":null,"maxbackups":-1}"#;
    let flags = format!("--log-level=WARN --enable-log-rotation --log-outputs=a {rotation}");
    let logging = of_flags(&flags).config.logging;
    assert_eq!(logging.levels, LogLevel::Warn.into());
    let rotation = logging.rotation.expect("it is on");
    assert_eq!(rotation.kept_for, Some(Duration::from_secs(2 * 86_400)));
    assert_eq!((rotation.file_bytes_max, rotation.files_max), (100 << 20, None));
    let streams = of_flags("--enable-log-rotation --log-outputs=stderr,stdout");
    assert_eq!(streams.config.logging.rotation, None);
}

#[test]
fn the_initial_cluster_of_the_sample_file_follows_the_name() {
    let text = "name: a\ninitial-cluster: default=http://localhost:2380\n\
                listen-client-urls: http://127.0.0.1:1\nenable-rest: off";
    let config = of_file(text).config;
    config.initial_cluster.bootstrap().expect("it is listed");
    assert_eq!(config.advertise_client_urls[0].as_str(), "http://localhost:2379");
    assert_eq!(config.rest, RestAccess::Off);
}

#[test]
fn a_malformed_initial_cluster_stops_only_the_first_start() {
    let directory = tempfile::tempdir().expect("a directory");
    let loaded =
        of_flags(&format!("--initial-cluster=a --data-dir={}", directory.path().display()));
    assert_eq!(ignored(&loaded), ["--initial-cluster"]);
    let cluster = loaded.config.initial_cluster;
    assert!(matches!(cluster.bootstrap(), Err(BootstrapError::Malformed(_))));
    assert!(matches!(cluster.check_joining(), Err(BootstrapError::Malformed(_))));
}

#[test]
fn the_sections_of_etcd_are_read_and_have_precedence() {
    let config = of_file(
        "trusted-ca-file: flat\nclient-transport-security: {trusted-ca-file: ca, allowed-cn: [a]}\n\
         discovery-config: {token: t, client: {endpoints: [a:1], secure: {cacert: ca}}}",
    )
    .config;
    assert_eq!(config.client_tls.trusted_ca, Some("ca".into()));
    assert_eq!(config.client_tls.allowed, AllowedNames::Common(vec!["a".to_owned()]));
    let Some(Discovery::Service(service)) = config.initial_cluster.discovery else {
        panic!("the section names a service");
    };
    assert_eq!(service.endpoints[0].as_str(), "https://a:1");
}

#[test]
fn settings_of_tls_need_not_fit_together_without_a_listener_for_them() {
    let config = of_flags("--cert-file=a --peer-auto-tls --peer-client-cert-auth").config;
    assert_eq!((config.client_tls.certificate, config.peer_tls.certificate), (None, None));
}
