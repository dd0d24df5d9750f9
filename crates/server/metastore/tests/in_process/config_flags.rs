//! Flags and environment variables, compared with etcd's.

use config::flags::{self, FlagSupport};
use config::{
    AutoCompaction, Certificate, CertificateFiles, Config, Discovery, DiscoveryService,
    GeneratedCertificate, KeySource, Kind, Loaded, LogFormat, LogLevel, LogOutput, Notice, Program,
    TlsVersion, TlsVersions,
};
use metastore::cli::{Outcome, decide};

/// The flags of etcd that have another default here. `docs/compat.md` says why.
const OTHER_DEFAULTS: [&str; 8] = [
    "compaction-batch-limit",
    "compaction-sleep-interval",
    "corrupt-check-time",
    "cors",
    "grpc-keepalive-min-time",
    "max-wals",
    "raft-read-timeout",
    "raft-write-timeout",
];

/// Name, kind and default of etcd's flags.
fn flags_of_etcd() -> Vec<(&'static str, &'static str, &'static str)> {
    let rows = include_str!("config_etcd_flags.txt").lines().filter(|row| !row.starts_with('#'));
    rows.map(|row| {
        let mut columns = row.splitn(3, ' ');
        let mut next = || columns.next().unwrap_or_default();
        (next(), next(), next())
    })
    .collect()
}

fn outcome(line: &str, variables: &[(&str, &str)]) -> Outcome {
    let variables: Vec<(String, String)> =
        variables.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    decide(line.split(' ').filter(|word| !word.is_empty()).map(Into::into), &variables)
}

fn started(line: &str, variables: &[(&str, &str)]) -> Loaded {
    match outcome(line, variables) {
        Outcome::Start(_, loaded) => *loaded,
        Outcome::Print { stderr, code, .. } => panic!("{line}: code {code}: {stderr}"),
        Outcome::Backup(_)
        | Outcome::Offline(_)
        | Outcome::Ctl(_)
        | Outcome::Setup(_)
        | Outcome::Version(_) => {
            panic!("{line}: a command")
        }
    }
}

#[test]
fn obsolete_cipher_suites_are_ignored_with_a_warning() {
    let (old, new) = ("TLS_RSA_WITH_AES_128_GCM_SHA256", "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256");
    for (list, kept) in [(format!("{old},{new}"), vec![new]), (old.to_owned(), Vec::new())] {
        let loaded = started(&format!("metastore --cipher-suites {list}"), &[]);
        let (ignored, keeps_tls12) = (vec![old.to_owned()], !kept.is_empty());
        assert_eq!(loaded.notices, [Notice::ObsoleteCipherSuites { ignored, keeps_tls12 }]);
        assert_eq!(loaded.config.peer_tls.cipher_suites, config::CipherSuites::Only(kept));
    }
    let (_, error) =
        refused(&format!("metastore --cipher-suites {old} --tls-max-version TLS1.2"), &[]);
    assert!(error.contains("no supported suite of TLS 1.2: allow TLS1.3"), "{error}");
}

/// The exit code and the first line of stderr.
fn refused(line: &str, variables: &[(&str, &str)]) -> (u8, String) {
    match outcome(line, variables) {
        Outcome::Print { stderr, code, .. } => {
            (code, stderr.lines().next().unwrap_or_default().to_owned())
        }
        Outcome::Start(..)
        | Outcome::Backup(_)
        | Outcome::Offline(_)
        | Outcome::Ctl(_)
        | Outcome::Setup(_)
        | Outcome::Version(_) => {
            panic!("{line}: started")
        }
    }
}

#[test]
fn every_flag_of_etcd_is_accepted_with_its_kind_and_default() {
    let facts = flags_of_etcd();
    assert_eq!(facts.len(), 113);
    for flag in flags::all().chain(flags::RETIRED) {
        let is_listed = facts.iter().any(|(name, ..)| *name == flag.name);
        let is_read = is_listed && flag.support != FlagSupport::Ignored;
        assert_eq!(flags::is_of_etcd(flag), is_read, "--{}", flag.name);
    }
    for (name, kind, default) in facts {
        let flag = flags::find(name).unwrap_or_else(|| panic!("--{name} has no row"));
        assert!(!flags::is_retired(flag), "--{name} is not retired");
        let ours = match flag.kind {
            Kind::Text | Kind::Texts | Kind::Sequence => "text",
            Kind::Bool => "bool",
            Kind::Int => "int",
            Kind::Uint => "uint",
            Kind::Uint32 => "uint32",
            Kind::Duration => "duration",
            Kind::Urls => "urls",
            Kind::Gates | Kind::Levels | Kind::Choice(_) => "choice",
        };
        let kind = match name {
            // An origin that is not a URL matches no web page, so that it need not be refused.
            "cors" => "text",
            // etcd panics instead, which is exit code 2 as well.
            "log-level" => "choice",
            _ => kind,
        };
        assert_eq!(ours, kind, "kind of --{name}");
        let derived = ["initial-cluster", "log-format"].contains(&name);
        assert!(
            derived || OTHER_DEFAULTS.contains(&name) == (flag.default != default),
            "default of --{name}: {:?}",
            flag.default
        );
    }
}

#[test]
fn every_default_of_etcd_can_be_written_out_without_a_warning() {
    for (name, _, default) in flags_of_etcd() {
        if ["config-file", "version", "listen-client-urls"].contains(&name) {
            continue;
        }
        let words = vec!["metastore".into(), format!("--{name}={default}").into()];
        match decide(words, &[]) {
            Outcome::Start(_, loaded) => assert_eq!(loaded.notices, [], "--{name}"),
            Outcome::Print { stderr, .. } => panic!("--{name}={default}: {stderr}"),
            Outcome::Backup(_)
            | Outcome::Offline(_)
            | Outcome::Ctl(_)
            | Outcome::Setup(_)
            | Outcome::Version(_) => {
                panic!("--{name}={default}: a command")
            }
        }
    }
}

#[test]
fn each_flag_behaves_as_its_support_says() {
    for flag in flags::all().chain(flags::RETIRED) {
        let value = match (flag.name, flag.kind) {
            ("proxy", _) => "on",
            ("experimental-txn-mode-write-with-shared-buffer", _) => "false",
            (_, Kind::Bool) if flag.default == "true" => "false",
            (_, Kind::Bool) => "true",
            (_, Kind::Duration) => "77s",
            (_, Kind::Urls) => "http://127.0.0.1:7777",
            (_, Kind::Int | Kind::Uint | Kind::Uint32) => "77",
            (_, _) => "other",
        };
        let line = match flag.name {
            // This gate needs the other.
            "experimental-enable-lease-checkpoint-persist" => {
                format!("metastore --feature-gates=LeaseCheckpoint=true --{}={value}", flag.name)
            }
            name => format!("metastore --{name}={value}"),
        };
        match flag.support {
            FlagSupport::Refused(why) => {
                let expected = format!("--{} cannot be used with this version: {why}", flag.name);
                assert!(refused(&line, &[]).1.ends_with(&expected), "{line}");
            }
            FlagSupport::Warned(instead) => {
                let expected = Notice::NoEffect { flag: flag.name, instead };
                assert_eq!(started(&line, &[]).notices, [expected], "{line}");
            }
            FlagSupport::Renamed(to) if matches!(find(to), FlagSupport::Refused(_)) => {
                assert!(
                    refused(&line, &[]).1.contains(&format!("--{to} cannot be used")),
                    "{line}"
                );
            }
            FlagSupport::Renamed(_) | FlagSupport::BecameGate(_) | FlagSupport::Implies(..) => {
                let first = started(&line, &[]).notices.into_iter().next();
                assert!(
                    matches!(first, Some(Notice::Renamed { flag: old, .. }) if old == flag.name),
                    "{line}: {first:?}"
                );
            }
            FlagSupport::Ignored => assert_eq!(started(&line, &[]).notices, [], "{line}"),
            // Tested one by one, here and in the crate.
            FlagSupport::Works | FlagSupport::Met => {}
        }
    }
}

#[test]
fn no_flag_and_one_gate_of_etcd_only_warns() {
    for flag in flags::all() {
        assert!(matches!(flag.support, FlagSupport::Works | FlagSupport::Met), "--{}", flag.name);
    }
    let others = "etcd --feature-gates=AllAlpha=true,AllBeta=false,PriorityRequest=false";
    assert_eq!(started(others, &[]).notices, []);
    let notices = started("etcd --feature-gates=AllAlpha=true", &[]).notices;
    let is_gate = |setting: &str| setting == "feature gate PriorityRequest";
    assert!(matches!(&notices[..], [Notice::Ignored { setting, .. }] if is_gate(setting)));
}

#[test]
fn the_values_of_etcd_can_be_given_where_the_default_differs() {
    let values = |flags: &str| {
        let Config { log, raft, compaction_batches, .. } =
            started(&format!("etcd {flags}"), &[]).config;
        let batches =
            compaction_batches.map(|batches| (batches.versions, batches.pause.as_millis()));
        let silence = [raft.incoming_silence, raft.outgoing_silence].map(|time| time.as_secs());
        (log.kept_bytes / log.segment_bytes, silence, batches)
    };
    assert_eq!(values(""), (1, [4, 4], None));
    let given = "--max-wals=5 --raft-read-timeout=5s --compaction-batch-limit=1000";
    assert_eq!(values(given), (5, [5, 4], Some((1000, 10))));
    let low = "--raft-read-timeout=0s --raft-write-timeout=1m --compaction-batch-limit=0";
    assert_eq!(values(low), (1, [4, 60], None));
    let all = values("--max-wals=0 --compaction-sleep-interval=1s");
    assert_eq!(all, (u64::MAX >> 24, [4, 4], Some((1000, 1000))));
}

#[test]
fn security_flags_work_or_are_refused_but_are_never_ignored() {
    let harmless = ["client-cert-file", "client-key-file"];
    let security = flags::GROUPS.iter().filter(|group| group.title == "Security");
    let mut names: Vec<&str> =
        security.flat_map(|group| group.flags).map(|flag| flag.name).collect();
    names.retain(|name| !harmless.contains(name));
    names.extend(["auth-token", "force-new-cluster", "wal-dir", "unsafe-no-fsync", "proxy"]);
    names.extend(["discovery", "discovery-token", "discovery-endpoints", "discovery-srv"]);
    assert_eq!(names.len(), 35);
    for name in names {
        assert!(matches!(find(name), FlagSupport::Works | FlagSupport::Refused(_)), "--{name}");
    }
}

fn find(name: &str) -> FlagSupport {
    flags::find(name).expect("a successor has a row").support
}

#[test]
fn the_defaults_are_those_of_etcd() {
    let Loaded { config, notices, .. } = started("metastore", &[]);
    assert_eq!(notices, []);
    assert_eq!((config.name.as_str(), config.data_dir.to_str()), ("default", Some("default.etcd")));
    assert_eq!(config.listen.client[0].as_str(), "http://localhost:2379");
    assert_eq!(config.listen.peer[0].as_str(), "http://localhost:2380");
    assert_eq!(config.advertise_client_urls[0].as_str(), "http://localhost:2379");
    assert_eq!((config.raft.heartbeat.as_millis(), config.raft.election_ticks()), (100, 10));
    assert_eq!(config.limits.quota_bytes, Some(2 << 30));
    assert_eq!((config.limits.txn_ops, config.limits.request_bytes), (128, 1_572_864));
    assert_eq!(config.limits.streams, u32::MAX);
    assert_eq!(config.auto_compaction, AutoCompaction::Off);
    assert_eq!(config.watch_progress_interval.as_secs(), 600);
    assert_eq!(config.slow_apply.as_millis(), 100);
    assert_eq!(config.keepalive.interval.map(|time| time.as_secs()), Some(7200));
    assert!(config.log.sync);
    assert_eq!((config.logging.levels, config.logging.format), (LogLevel::Info.into(), None));
    assert_eq!(config.logging.outputs, [LogOutput::Stderr]);
    // As the log of etcd 3.7.5 shows them when it is started without settings.
    let bootstrap = config.initial_cluster.bootstrap().expect("a cluster of one");
    assert_eq!(bootstrap.member_id.0, 0x8e9e_05c5_2164_694d);
    assert_eq!(bootstrap.cluster_id.0, 0xcdf8_1819_4e3a_8c32);
}

#[test]
fn the_name_determines_the_data_directory_and_the_initial_cluster() {
    let config =
        started("metastore --name zz --initial-advertise-peer-urls http://127.0.0.1:5", &[]).config;
    assert_eq!(config.data_dir.to_str(), Some("zz.etcd"));
    let initial_members = &config.initial_cluster.initial_members;
    assert_eq!(initial_members.keys().collect::<Vec<_>>(), ["zz"]);
    assert_eq!(initial_members["zz"][0].as_str(), "http://127.0.0.1:5");
}

#[test]
#[expect(clippy::too_many_lines, reason = "it is a table of cases")]
fn inconsistent_settings_exit_with_code_1_and_the_message_of_etcd() {
    for (flags, message) in [
        ("stray", "\"stray\" is not a valid flag"),
        ("--pre-vote false", "\"false\" is not a valid flag"),
        (
            "--listen-client-urls http://127.0.0.1:1",
            "--advertise-client-urls is required when --listen-client-urls is set explicitly",
        ),
        ("--listen-client-urls http://foo:1", "expected IP in URL for binding (http://foo:1)"),
        ("--listen-peer-urls http://*:1", "expected IP in URL for binding (http://*:1)"),
        ("--listen-metrics-urls http://foo:1", "expected IP in URL for binding (http://foo:1)"),
        (
            "--listen-client-http-urls http://localhost:2379",
            "cannot bind both --listen-client-urls and --listen-client-http-urls on the same url http://localhost:2379",
        ),
        ("--heartbeat-interval 0", "--heartbeat-interval must be >0 (set to 0ms)"),
        (
            "--election-timeout 400",
            "--election-timeout[400ms] should be at least as 5 times as --heartbeat-interval[100ms]",
        ),
        (
            "--election-timeout 60000",
            "--election-timeout[60000ms] is too long, and should be set less than 50000ms",
        ),
        (
            "--initial-cluster default=foo",
            "error setting up initial cluster: URL scheme must be http, https, unix, or unixs: foo",
        ),
        ("--auto-compaction-mode foo", "unknown auto-compaction-mode \"foo\""),
        (
            "--auto-compaction-retention foo",
            "error parsing CompactionRetention: time: invalid duration \"foo\": expected a duration such as 500ms, 90s, 12h or 30d",
        ),
        (
            "--enable-log-rotation",
            "--log-outputs requires a single file path when --log-rotate-config-json is defined",
        ),
        (
            "--enable-log-rotation --log-outputs a.log --log-rotation-config-json {",
            "improperly formatted log rotation config: EOF while parsing an object at line 1 column 1",
        ),
        ("--log-format foo", "unknown log format: foo, supported values json, console"),
        ("--compact-hash-check-time -3s", "--compact-hash-check-time must be >0 (set to -3s)"),
        (
            "--feature-gates LeaseCheckpointPersist=true",
            "enabling feature gate LeaseCheckpointPersist requires enabling feature gate LeaseCheckpoint",
        ),
        (
            "--strict-flags --discovery-fallback proxy",
            "v2 proxy is deprecated, and --discovery-fallback can't be configured as \"proxy\"",
        ),
        (
            "--cert-file a --listen-metrics-urls https://127.0.0.1:1",
            "KeyFile and CertFile must both be present[key: , cert: a]",
        ),
        ("--peer-key-file a", "KeyFile and CertFile must both be present[key: a, cert: ]"),
        (
            "--peer-client-cert-file a",
            "ClientKeyFile and ClientCertFile must both be present or both absent: key: , cert: a]",
        ),
        (
            "--listen-client-urls https://127.0.0.1:1 --advertise-client-urls https://a:1",
            "TLS key/cert (--cert-file, --key-file) must be provided for client url https://127.0.0.1:1 with HTTPS scheme",
        ),
        (
            "--listen-metrics-urls https://127.0.0.1:1",
            "client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url",
        ),
        (
            "--listen-peer-urls https://127.0.0.1:1 --auto-tls",
            "cannot listen on TLS for 127.0.0.1:1: KeyFile and CertFile are not presented",
        ),
        (
            "--tls-max-version TLS1.1",
            "unexpected TLS version \"TLS1.1\" (must be one of: TLS1.2, TLS1.3)",
        ),
        (
            "--tls-min-version TLS1.3 --tls-max-version TLS1.2",
            "min version (TLS1.3) is greater than max version (TLS1.2)",
        ),
        (
            "--cipher-suites TLS_RSA_WITH_AES_128",
            "unexpected TLS cipher suite \"TLS_RSA_WITH_AES_128\" (must be one of: \
             TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, \
             TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, \
             TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384, TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256)",
        ),
        (
            "--tls-min-version TLS1.3 --cipher-suites TLS_AES_128_GCM_SHA256",
            "cipher suites cannot be configured when only TLS1.3 is enabled",
        ),
        (
            "--peer-cert-allowed-cn a --peer-cert-allowed-hostname b,c",
            "AllowedCNs and AllowedHostnames are mutually exclusive (cns=[\"a\"], hostnames=[\"b\" \"c\"])",
        ),
        (
            "--initial-cluster default=http://a:1 --discovery-srv example.com",
            "multiple discovery or bootstrap flags are set. Choose one of \"initial-cluster\", \"discovery-endpoints\" or \"discovery-srv\"",
        ),
        (
            "--discovery-endpoints a:1",
            "both --discovery-token and --discovery-endpoints must be set",
        ),
        ("--discovery-token a", "both --discovery-token and --discovery-endpoints must be set"),
        // Refused by MetaStore only.
        (
            "--discovery-srv-name a",
            "--discovery-srv-name is set without --discovery-srv: set that, or --initial-cluster",
        ),
        #[cfg(not(feature = "rocksdb"))]
        (
            "--engine rocksdb",
            "--engine=rocksdb: this binary was built without RocksDB; \
             build one with `make build`",
        ),
        (
            "--peer-auto-tls --peer-client-cert-auth --listen-peer-urls https://127.0.0.1:1",
            "--peer-auto-tls cannot be combined with --peer-client-cert-auth, --peer-trusted-ca-file or --peer-cert-allowed-…: no authority signs generated certificates, so anybody could connect as a member. Remove these flags, or set --peer-cert-file and --peer-key-file",
        ),
    ] {
        assert_eq!(
            refused(&format!("metastore {flags}"), &[]),
            (1, format!("metastore: {message}"))
        );
    }
}

#[test]
fn a_member_cannot_both_rejoin_and_continue_alone() {
    let line = "metastore --rejoin http://127.0.0.1:7777";
    assert_eq!(started(line, &[]).config.rejoin.len(), 1);
    let (code, message) = refused(&format!("{line} --force-new-cluster"), &[]);
    assert!(code == 1 && message.ends_with("set only one"), "{code}: {message}");
}

#[test]
fn a_command_line_with_an_unknown_flag_exits_with_code_2_and_the_usage() {
    for line in ["metastore --bogus", "etcd --bogus"] {
        let Outcome::Print { stdout, stderr, code } = outcome(line, &[]) else {
            panic!("{line}: started");
        };
        assert_eq!((code, stdout.as_str()), (2, ""));
        assert!(
            stderr.starts_with("flag provided but not defined: -bogus\nUsage:\n\n"),
            "{stderr}"
        );
    }
}

#[test]
fn started_as_etcd_an_error_is_a_log_line() {
    let (code, line) = refused("/usr/bin/etcd --heartbeat-interval 0", &[]);
    assert_eq!(code, 1);
    let line: serde_json::Value = serde_json::from_str(&line).expect("JSON");
    assert_eq!((&line["level"], &line["msg"]), (&"warn".into(), &"failed to verify flags".into()));
    assert_eq!(line["error"], "--heartbeat-interval must be >0 (set to 0ms)");
}

#[test]
fn the_version_has_the_format_of_the_program_that_was_started() {
    let Outcome::Version(program) = outcome("/usr/local/bin/etcd --version", &[]) else {
        panic!("--version prints");
    };
    let stdout = program.version_text("0a1b");
    let lines: Vec<&str> = stdout.lines().collect();
    assert_eq!((lines.len(), lines[0]), (4, "etcd Version: 3.7.5"));
    for (line, start) in
        lines.iter().zip(["etcd V", "Git SHA: 0a1b", "Go Version: ", "Go OS/Arch: linux/"])
    {
        assert!(line.starts_with(start), "{line}");
    }
    let Outcome::Version(program) = outcome("metastore -version", &[]) else {
        panic!("-version prints");
    };
    let stdout = program.version_text("0a1b");
    assert!(stdout.starts_with("metastore Version: 0."), "{stdout}");
    assert!(stdout.contains("\netcd API Version: 3.7.5\n"), "{stdout}");
}

#[test]
fn subcommands_of_etcd_are_refused_with_an_explanation() {
    for command in ["gateway start", "grpc-proxy start"] {
        let (code, line) = refused(&format!("etcd {command}"), &[]);
        assert_eq!(code, 1);
        assert!(line.contains("is not part of MetaStore"), "{line}");
    }
    let stray = refused("metastore --name x gateway", &[]);
    assert_eq!(stray, (1, "metastore: \"gateway\" is not a valid flag".to_owned()));
}

#[test]
fn variables_set_flags_that_the_command_line_does_not_set() {
    for prefix in ["ETCD", "METASTORE"] {
        let variable = format!("{prefix}_MAX_TXN_OPS");
        let Loaded { config, notices, .. } = started("metastore --name a", &[(&variable, "256")]);
        assert_eq!(config.limits.txn_ops, 256);
        assert_eq!(notices, [Notice::Variable { name: variable, value: "256".into() }]);
    }
    let loaded =
        started("metastore", &[("ETCD_MAX_TXN_OPS", ""), ("PATH", "/bin"), ("MY_ETCD_NAME", "x")]);
    assert_eq!((loaded.config.limits.txn_ops, loaded.notices.len()), (128, 0), "empty is unset");
}

#[test]
fn an_unknown_variable_is_logged_by_name_only() {
    for variable in ["ETCD_VERIFY", "ETCD_ROOT_PASSWORD", "ETCD_FOO", "ETCD_name", "METASTORE_PORT"]
    {
        let notices = started("metastore", &[(variable, "all")]).notices;
        // Its value may be a password.
        assert_eq!(notices, [Notice::UnknownVariable(variable.to_owned())]);
    }
    let notices = started("metastore", &[("ETCD_VERSION", "3")]).notices;
    assert_eq!(notices, [Notice::SpecialVariable("ETCD_VERSION".into())]);
}

#[test]
fn a_conflicting_or_invalid_variable_exits_with_code_1() {
    for (line, variables, message) in [
        (
            "metastore --name a",
            &[("ETCD_NAME", "")][..],
            "conflicting environment variable is shadowed by corresponding command-line flag (either unset environment variable or disable flag): ETCD_NAME",
        ),
        (
            "metastore",
            &[("ETCD_MAX_TXN_OPS", "abc")],
            "invalid value \"abc\" for ETCD_MAX_TXN_OPS: parse error",
        ),
        (
            "metastore",
            &[("ETCD_PRE_VOTE", "xx")],
            "invalid value \"xx\" for ETCD_PRE_VOTE: parse error",
        ),
        (
            "metastore",
            &[("ETCD_NAME", "a"), ("METASTORE_NAME", "b")],
            "environment variables ETCD_NAME and METASTORE_NAME are both set, to different values",
        ),
    ] {
        assert_eq!(refused(line, variables), (1, format!("metastore: {message}")));
    }
    let same = started("metastore", &[("ETCD_NAME", "a"), ("METASTORE_NAME", "a")]);
    assert_eq!(same.config.name, "a");
    let Outcome::Version(_) = outcome("etcd --version", &[("ETCD_MAX_TXN_OPS", "abc")]) else {
        panic!("--version does not read the environment");
    };
}

#[test]
fn flags_set_the_configuration() {
    let line = "etcd --data-dir /d --quota-backend-bytes -1 --auto-compaction-mode=revision \
                --auto-compaction-retention 1000 --max-concurrent-streams 7 \
                --watch-progress-notify-interval=5s --warning-apply-duration 1s --unsafe-no-fsync \
                --log-level debug --log-format console --log-outputs stdout,/tmp/a.log,stderr \
                --grpc-keepalive-interval 0s --max-request-bytes 0x1000 --snapshot-count 5 \
                --heartbeat-interval 10 --election-timeout 50 --feature-gates=LeaseCheckpoint=true";
    let Loaded { config, notices, .. } = started(line, &[]);
    assert_eq!(config.data_dir.to_str(), Some("/d"));
    assert_eq!(config.limits.quota_bytes, None);
    assert_eq!((config.limits.streams, config.limits.request_bytes), (7, 4096));
    assert_eq!(config.auto_compaction, AutoCompaction::Revision(1000));
    assert_eq!(config.watch_progress_interval.as_secs(), 5);
    assert_eq!((config.slow_apply.as_secs(), config.log.sync), (1, false));
    assert_eq!(
        (config.logging.levels, config.logging.format),
        (LogLevel::Debug.into(), Some(LogFormat::Console))
    );
    let file = LogOutput::File("/tmp/a.log".into());
    assert_eq!(config.logging.outputs, [file, LogOutput::Stderr, LogOutput::Stdout]);
    assert_eq!((config.keepalive.interval, config.raft.election_ticks()), (None, 5));
    assert!(config.gates.is_on("LeaseCheckpoint"));
    assert_eq!(notices, [Notice::NoSync]);
}

#[test]
fn flags_set_the_timeouts_and_sizes_of_metastore() {
    let line = "etcd --request-timeout=1s --unread-stream-timeout=2s --tls-handshake-timeout=3s \
                --cert-expiry-warning=4s --backup-store=b --backup-request-timeout=5s \
                --backup-retry-timeout=6s --encryption-key-command=c --encryption-key-command-interval=7s \
                --flight-records-keep=8 --metrics-prefixes=9 --memory-reserve-bytes=10 \
                --max-watch-queue-bytes=11000000 --max-watch-queue-bytes-per-stream=120000";
    let Config { raft, limits, diagnosis, backup, encryption_key, .. } = started(line, &[]).config;
    let store = backup.expect("a store").timeouts;
    let Some(KeySource::Command(command)) = encryption_key else { panic!("no command") };
    let times = [
        raft.request_timeout(),
        limits.unread_view,
        limits.tls_handshake,
        diagnosis.certificate_notice,
        store.answer,
        store.retry,
        command.interval,
    ];
    assert_eq!(times.map(|time| time.as_secs()), [1, 2, 3, 4, 5, 6, 7]);
    assert_eq!((diagnosis.flight_files, diagnosis.prefixes), (8, 9));
    assert_eq!(limits.memory.reserve.map(u64::from), Some(10));
    assert_eq!(limits.memory.watch_events.map(u64::from), Some(11_000_000));
    assert_eq!(limits.memory.stream_events, 120_000);
    for flag in
        ["--tls-handshake-timeout=0s", "--tls-handshake-timeout=10ns", "--request-timeout=10ns"]
    {
        let (_, message) = refused(&format!("etcd {flag}"), &[]);
        assert!(message.contains("-timeout must be at least 1ms"), "{message}");
    }
}

#[test]
fn members_and_clients_have_certificates_of_their_own() {
    let line = "etcd --data-dir /d --cert-file a --key-file b --auto-tls --trusted-ca-file c \
                --peer-auto-tls --self-signed-cert-validity 2 --listen-peer-urls https://127.0.0.1:1 \
                --tls-min-version TLS1.3 --peer-client-cert-file d --peer-client-key-file e";
    let Loaded { config, notices, .. } = started(line, &[]);
    let clients = &config.client_tls;
    let files = CertificateFiles { certificate: "a".into(), key: "b".into() };
    assert_eq!(clients.certificate, Some(Certificate::Files(files)));
    assert_eq!((&clients.trusted_ca, clients.client_cert_auth), (&Some("c".into()), false));
    assert!(clients.requires_certificates(), "as in etcd, by the authorities");
    let generated = GeneratedCertificate {
        folder: "/d/fixtures/peer".into(),
        hosts: vec!["127.0.0.1".to_owned()],
        validity_years: 2,
    };
    let members = &config.peer_tls;
    assert_eq!(members.certificate, Some(Certificate::Generated(generated)));
    let files = CertificateFiles { certificate: "d".into(), key: "e".into() };
    assert_eq!((&members.client_certificate, members.client_cert_auth), (&Some(files), false));
    assert_eq!(members.versions, TlsVersions { min: TlsVersion::Tls13, max: TlsVersion::Tls13 });
    let url = "http://localhost:2379".to_owned();
    assert_eq!(
        notices,
        [Notice::AutoTlsIgnored("client"), Notice::WithoutTls { side: "client", url }]
    );
}

#[test]
fn the_discovery_service_has_tls_and_a_login() {
    let discovered = |flags: &str| {
        let line = format!("etcd --discovery-token t --discovery-endpoints a:1,http://b:2 {flags}");
        match started(&line, &[]).config.initial_cluster.discovery {
            Some(Discovery::Service(service)) => service,
            other => panic!("{flags}: {other:?}"),
        }
    };
    let urls = |service: &DiscoveryService| {
        service.endpoints.iter().map(|url| url.as_str().to_owned()).collect::<Vec<_>>()
    };
    let plain = discovered("--discovery-user root:secret");
    assert_eq!(urls(&plain), ["http://a:1", "http://b:2"]);
    let login = plain.login.expect("a user");
    assert_eq!((login.user.as_str(), login.password.as_str()), ("root", "secret"));
    assert!(!format!("{login:?}").contains("secret"));
    for flags in ["--discovery-insecure-transport=false", "--discovery-cacert ca"] {
        assert_eq!(urls(&discovered(flags)), ["https://a:1", "http://b:2"], "{flags}");
    }
    let unverified = discovered("--discovery-insecure-skip-tls-verify");
    assert!(urls(&unverified)[0].starts_with("https") && !unverified.tls.verify_server);
}

#[test]
fn a_retention_is_hours_a_duration_or_revisions() {
    let hours = |hours: u64| AutoCompaction::Periodic(std::time::Duration::from_secs(hours * 3600));
    for (flags, expected) in [
        ("--auto-compaction-retention=1", hours(1)),
        ("--auto-compaction-retention=2h", hours(2)),
        ("--auto-compaction-retention=0", AutoCompaction::Off),
        ("--auto-compaction-retention=0s", AutoCompaction::Off),
        ("--auto-compaction-retention=", AutoCompaction::Off),
        (
            "--auto-compaction-mode=revision --auto-compaction-retention=1",
            AutoCompaction::Revision(1),
        ),
    ] {
        assert_eq!(
            started(&format!("etcd {flags}"), &[]).config.auto_compaction,
            expected,
            "{flags}"
        );
    }
}

#[test]
fn retired_flags_set_their_successors() {
    let line = "etcd --experimental-watch-progress-notify-interval=7s --debug \
                --experimental-enable-lease-checkpoint --experimental-max-learners=3 --max-learners=1";
    let Loaded { config, notices, .. } =
        started(line, &[("ETCD_EXPERIMENTAL_WARNING_APPLY_DURATION", "9s")]);
    assert_eq!(config.watch_progress_interval.as_secs(), 7);
    assert_eq!(config.slow_apply.as_secs(), 9);
    assert_eq!(config.logging.levels, LogLevel::Debug.into());
    assert!(config.gates.is_on("LeaseCheckpoint"));
    let renamed = notices.iter().filter(|notice| matches!(notice, Notice::Renamed { .. })).count();
    assert_eq!(renamed, 5, "{notices:?}");
    assert_eq!(
        notices.iter().filter(|n| matches!(n, Notice::NoEffect { .. })).count(),
        0,
        "the new name has precedence"
    );
}

#[test]
fn unusual_values_cause_a_notice() {
    for (flags, notice) in [
        ("--max-request-bytes=20000000", Notice::LargeRequests(20_000_000)),
        ("--quota-backend-bytes=9000000000", Notice::LargeQuota(9_000_000_000)),
        ("--watch-progress-notify-interval=10ms", Notice::ProgressInterval { used_ms: 100 }),
        ("--log-outputs=systemd/journal", Notice::Journal),
    ] {
        assert_eq!(started(&format!("etcd {flags}"), &[]).notices, [notice]);
    }
}

#[test]
fn a_program_that_embeds_the_server_uses_the_same_flags() {
    let config = Config::from_flags(&["--name=a", "--data-dir=/tmp/x"]).expect("good flags").config;
    assert_eq!((config.name.as_str(), config.data_dir.to_str()), ("a", Some("/tmp/x")));
    Config::from_flags(&["--help"]).expect_err("there is nothing to start");
    assert_eq!(Program::named("/a/b/etcd"), Program::Etcd);
    assert_eq!(Program::named("etcd-metastore"), Program::Metastore);
}

#[test]
fn only_the_lists_of_tenants_are_throttled_by_default() {
    let rates = |line: &str| {
        let limits = started(line, &[]).config.limits;
        [limits.user_list_rate, limits.tenant_list_rate].map(|rate| rate.map(u64::from))
    };
    assert_eq!(rates("metastore"), [None, Some(32 << 20)]);
    assert_eq!(rates("metastore --max-user-list-bytes-per-second=7"), [Some(7); 2]);
    assert_eq!(rates("metastore --max-user-list-bytes-per-second=0"), [None; 2]);
}

#[test]
fn timeouts_threads_and_login_limits_have_flags() {
    let flags = "metastore --peer-dial-timeout=1s --join-timeout=2s --stop-timeout=3s --login-delay-max=4s \
        --login-queue-timeout=5s --backup-store=b --backup-failure-pause=6s --login-free-attempts=7 --reader-threads=8";
    let Config { timeouts, threads, auth, backup, .. } = started(flags, &[]).config;
    let times = [
        timeouts.peer_dial,
        timeouts.join,
        timeouts.stop,
        auth.logins.delay_max,
        auth.logins.queue_timeout,
        backup.expect("it has a store").failure_pause,
    ];
    assert_eq!(times.map(|time| time.as_secs()), [1, 2, 3, 4, 5, 6]);
    assert_eq!((auth.logins.free_attempts, threads.readers), (7, 8));
    for flag in [
        "--reader-threads=0",
        "--login-free-attempts=0",
        "--stop-timeout=0s",
        "--login-delay-max=-2s",
        "--login-delay-max=5m",
        "--login-queue-timeout=500ms",
        "--backup-failure-pause=-1m",
    ] {
        let (code, message) = refused(&format!("metastore --backup-store=b {flag}"), &[]);
        let name = flag.split('=').next().expect("a name");
        assert!(code == 1 && message.contains(name), "{message}");
    }
}
