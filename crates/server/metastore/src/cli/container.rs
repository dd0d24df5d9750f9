//! `metastore container`: the default command of the image. Variables configure it.
//!
//! It is `etcd` without flags, so that replacing etcd's image changes neither the addresses nor the
//! log.

use config::Program;

use super::{Outcome, start};

pub(super) fn run(variables: &[(String, String)]) -> Outcome {
    // An empty variable sets nothing, but would conflict with its flag.
    let mut variables = variables.to_vec();
    variables.retain(|(_, value)| !value.is_empty());
    let has_our_file = variables.iter().any(|(key, _)| key == "METASTORE_CONFIG_FILE");
    let program = if has_our_file { Program::Metastore } else { Program::Etcd };
    start(program, &[], &variables)
}

#[test]
fn a_member_listens_on_localhost_wherever_its_data_is() {
    let volume = tempfile::tempdir().expect("make a directory");
    std::fs::create_dir(volume.path().join("member")).expect("make a directory");
    let own = volume.path().to_str().expect("text");
    let file = format!("{own}/etcd.yaml");
    std::fs::write(&file, "name: a").expect("write the file");
    for (variable, expected) in [
        (("ETCD_NAME", "a"), (Program::Etcd, "localhost", own)),
        (("ETCD_LISTEN_CLIENT_URLS", ""), (Program::Etcd, "localhost", own)),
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
