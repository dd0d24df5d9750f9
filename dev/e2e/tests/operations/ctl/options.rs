//! Where commands take their cluster from, and the option `-w json`.

use std::process::Command;

use serde_json::Value;
use testkit::finished::run;
use testkit::programs::metastorectl;

use crate::ctl::member::Member;

#[test]
fn a_flag_names_the_cluster_whatever_the_variables_say() {
    let [production, staging] = [(); 2].map(|()| Member::each().next().expect("a member"));
    let home = tempfile::tempdir().expect("a directory");
    let etcdctl = home.path().join("etcdctl");
    std::os::unix::fs::symlink(metastorectl(), &etcdctl).expect("a link");
    let in_profile = |mut command: Command| {
        command
            .env("HOME", home.path())
            .env("ETCDCTL_ENDPOINTS", production.server.address.to_string());
        let finished = run(&mut command, b"").expect("it starts");
        String::from_utf8_lossy(&[finished.stdout, finished.stderr].concat()).into_owned()
    };
    let ctl = |line: &str| in_profile(production.command(line));
    production.run("put a production");
    staging.run("put a staging");
    let endpoints = format!("--endpoints={}", staging.server.address);
    let saved = ctl(&format!("use staging {endpoints}"));
    assert!(saved.contains("Warning: ETCDCTL_ENDPOINTS is set"), "{saved}");
    ctl("use staging -w json");
    assert_eq!(ctl("get a"), "a\nproduction\n");
    assert_eq!(ctl(&format!("get a {endpoints}")), "a\nstaging\n");
    assert_eq!(ctl("--context staging del a --prefix"), "1\n");
    assert_eq!([production.run("get a"), staging.run("get a")], ["a\nproduction\n", ""]);

    let mut command = Command::new(&etcdctl);
    command.env_clear().args(["get", "a", &endpoints]);
    assert_eq!(in_profile(command), "Error: ETCDCTL_ENDPOINTS and --endpoints are both set\n");
}

#[test]
fn commands_print_only_json_if_asked() {
    let member = Member::each().next().expect("a member of MetaStore");
    let home = tempfile::tempdir().expect("a directory");
    let save = format!("snapshot save {}/a.db", home.path().display());
    for line in
        ["put a/1 1", "put a/1 2", "user add root:pw", "role add root", "user grant-role root root"]
    {
        member.run(line);
    }
    for (line, pointer, expected) in [
        ("du a/", "/prefixes/0/prefix", "\"a/1\""),
        ("tree", "/parts/0/parts/0/name", "\"1\""),
        ("diff 2", "/old/value", "\"1\""),
        ("history a/1", "/kv/mod_revision", "2"),
        ("changes", "/changes/1/first_revision", "3"),
        ("export", "/value", "\"2\""),
        ("import --dry-run", "/new/0/key", "\"b\""),
        ("del a/ --prefix --dry-run", "/count", "1"),
        ("restore a/ --prefix --rev 2 --dry-run", "/steps/0/action", "\"change\""),
        ("restore a/ --prefix --rev 2 --yes", "/written", "1"),
        ("restore a/1 --rev 3", "/written", "1"),
        ("import", "/written", "1"),
        ("who-can write a", "/users/0/roles/0", "\"root\""),
        ("user get root --detail", "/roles/0", "\"root\""),
        ("explain no such error", "/error/what", "\"no such error\""),
        ("diagnose", "/sections/0/title", "\"report\""),
        ("top --count 1 --interval 100ms", "/members/0/role", "\"leader\""),
        ("bench put --time 50ms --clients 1", "/errors", "0"),
        ("compaction 2", "/header/raft_term", ""),
        ("defrag", "/seconds", ""),
        (&save, "/file", ""),
        ("version", "/api_version", "\"3.7\""),
        ("use", "/contexts", "{}"),
        ("auth enable", "/enabled", "true"),
        ("auth disable --user root:pw", "/enabled", "false"),
    ] {
        let mut command = member.command(&format!("{line} -w json"));
        let input: &[u8] =
            if line.starts_with("import") { br#"{"key":"b","value":""}"# } else { b"" };
        let finished = run(command.env("HOME", home.path()), input).expect("it starts");
        let text = String::from_utf8_lossy(&finished.stdout);
        assert_eq!(finished.code, Some(0), "{line}: {}", String::from_utf8_lossy(&finished.stderr));
        let objects: Result<Vec<Value>, _> = text.lines().map(serde_json::from_str).collect();
        let objects = objects.unwrap_or_else(|error| panic!("{line}: {error}: {text}"));
        let found = objects.first().and_then(|it| it.pointer(pointer)).map(Value::to_string);
        assert!(found.is_some_and(|it| expected.is_empty() || it == expected), "{line}: {text}");
    }
}

#[test]
fn a_misspelt_context_is_an_error_until_another_is_chosen() {
    let member = Member::each().next().expect("a member of MetaStore");
    let home = tempfile::tempdir().expect("a directory");
    let path = home.path().join("metastore/contexts.json");
    let ctl = |line: &str| {
        let mut command = member.command(line);
        command.env_remove("ETCDCTL_ENDPOINTS").env("XDG_CONFIG_HOME", home.path());
        String::from_utf8_lossy(&run(&mut command, b"").expect("it starts").stderr).into_owned()
    };
    let save = format!("use staging --endpoints={}", member.server.address);
    assert_eq!(ctl(&save), "");
    let saved = std::fs::read_to_string(&path).expect("it is saved");

    for (right, wrong) in
        [("current", "curent"), ("endpoints", "endpionts"), ("staging", "stagign")]
    {
        std::fs::write(&path, saved.replacen(right, wrong, 1)).expect("write a file");
        // Without a key, not even a faulty program would connect to the default endpoint.
        let error = ctl("get");
        assert!(error.contains(wrong) && error.contains("contexts.json"), "{error}");
    }
    assert_eq!(ctl("version") + &ctl("use staging"), "");
    assert_eq!(std::fs::read_to_string(&path).expect("it is saved"), saved);

    let homeless = member.run("get a --context staging");
    assert!(homeless.starts_with("Error: no options are saved"), "{homeless}");
}
