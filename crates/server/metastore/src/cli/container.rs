//! `metastore container`: the default command of the image. Variables configure it.
//!
//! It is `etcd` without flags, so that replacing etcd's image changes neither the ports nor the log. Only a member that keeps its
//! data in the image's own volume, and has no settings for clients, serves them on all addresses.

use config::{Program, Source};

use super::{Outcome, start};

/// A published port does not reach a listener on the loopback address.
const CLIENT_DEFAULTS: [(&str, &str); 2] = [
    ("listen-client-urls", "http://0.0.0.0:2379"),
    ("advertise-client-urls", "http://localhost:2379"),
];

pub(super) fn run(variables: &[(String, String)]) -> Outcome {
    // An empty variable sets nothing, but would conflict with its flag.
    let mut variables = variables.to_vec();
    variables.retain(|(_, value)| !value.is_empty());
    let has_our_file = variables.iter().any(|(key, _)| key == "METASTORE_CONFIG_FILE");
    let program = if has_our_file { Program::Metastore } else { Program::Etcd };
    let plain = start(program, &[], &variables);
    let Outcome::Start(_, loaded) = &plain else { return plain };
    let is_set = |flag: &str| *loaded.settings.source(flag) != Source::Default;
    let is_configured =
        loaded.file.is_some() || CLIENT_DEFAULTS.iter().any(|(flag, _)| is_set(flag));
    if is_configured || !loaded.settings.uses_volume_of_image() {
        return plain;
    }
    let flags = CLIENT_DEFAULTS.map(|(flag, value)| format!("--{flag}={value}"));
    start(Program::Metastore, &flags, &variables)
}

#[test]
fn only_a_member_in_the_volume_of_the_image_listens_on_all_addresses() {
    let volume = tempfile::tempdir().expect("make a directory");
    std::fs::create_dir(volume.path().join("member")).expect("make a directory");
    let own = volume.path().to_str().expect("text");
    let file = format!("{own}/etcd.yaml");
    std::fs::write(&file, "name: a").expect("write the file");
    for (variable, expected) in [
        (("ETCD_NAME", "a"), (Program::Metastore, "0.0.0.0", own)),
        (("ETCD_LISTEN_CLIENT_URLS", ""), (Program::Metastore, "0.0.0.0", own)),
        (("ETCD_ADVERTISE_CLIENT_URLS", "http://a:1"), (Program::Etcd, "localhost", own)),
        (("ETCD_DATA_DIR", "/data"), (Program::Etcd, "localhost", "/data")),
        (("ETCD_CONFIG_FILE", file.as_str()), (Program::Etcd, "localhost", own)),
        (("METASTORE_CONFIG_FILE", file.as_str()), (Program::Metastore, "localhost", own)),
    ] {
        let variables = [("_METASTORE_IMAGE_DATA", own), variable];
        let outcome = run(&variables.map(|(key, value)| (key.to_owned(), value.to_owned())));
        let Outcome::Start(program, loaded) = &outcome else { panic!("{outcome:?}") };
        let host = loaded.config.listen.client[0].host().expect("a host");
        let data_dir = loaded.config.data_dir.to_str().expect("text");
        assert_eq!((*program, host, data_dir), expected, "{variable:?}");
    }
}
