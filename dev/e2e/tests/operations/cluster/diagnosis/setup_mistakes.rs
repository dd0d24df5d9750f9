//! The mistakes of a first day that need members with different settings.

use std::fs;

use e2e::browser::Browser;
use e2e::until;
use testkit::finished::run;
use testkit::programs::{bare, metastorectl};
use testkit::{Authority, Member, Setup, serve_all};

use super::{TIMEOUTS, begins_like};

fn setup() -> Setup {
    Setup::new().flags(["--unsafe-no-fsync", "--log-segment-bytes=1048576"])
}

/// Runs a command with these members as its endpoints. Returns its output, or else its error.
fn ctl(members: &[Member], line: &str) -> Result<String, String> {
    let endpoints: Vec<String> = members.iter().map(|it| it.client.to_string()).collect();
    let mut command = bare(metastorectl(), members[0].folder());
    command.args(["--endpoints", &endpoints.join(",")]).args(line.split(' '));

    let finished = run(&mut command, b"").expect("it starts");
    let text = String::from_utf8_lossy(&[finished.stdout, finished.stderr].concat()).into_owned();
    if finished.code == Some(0) { Ok(text) } else { Err(text) }
}

/// Waits until the first line of `explain` fits, and returns all lines.
fn explain(members: &[Member], first: &str) -> String {
    until(first, async || {
        let said = ctl(members, &format!("explain {TIMEOUTS}")).ok()?;
        begins_like(said.lines().next()?, first).then_some(said)
    })
}

/// Each way to ask blames the last of three members.
fn expect_last_apart(members: &[Member]) {
    let first = "* belongs to another cluster than *--initial-cluster-token";
    for asked in [members, &members[..1]] {
        let said = explain(asked, first);
        let blamed = said.split(" belongs").next().unwrap_or_default();

        assert!(blamed.contains(&members[2].peer_url()), "{said}");
        for wrong in ["never started", "upgrade", "does not answer", "No quorum"] {
            assert!(!said.contains(wrong), "{said}");
        }
    }

    let overview = Browser::new(members[0].client_port).get("/ui/").body;
    assert!(overview.contains("belongs to another cluster than m0"), "{overview}");
}

/// Does what the finding advises.
fn expect_remedy(members: &mut [Member]) {
    let data_dir = members[2].data_dir();
    members[2].kill();
    fs::rename(&data_dir, data_dir.with_file_name("aside")).expect("move the directory");
    members[2].set_flags(&["--unsafe-no-fsync"]).serve();

    explain(members, "* has no problem");
}

#[test]
fn a_member_with_another_token_or_another_list_is_named() {
    for has_other_token in [true, false] {
        let mut members = setup().build_cluster(3);
        let entries: Vec<String> = members.iter().map(Member::cluster_entry).collect();
        let mistake = match has_other_token {
            true => "--initial-cluster-token=mistyped".to_owned(),
            false => format!("--initial-cluster={},{}", entries[1], entries[2]),
        };

        // It would stop if the others had served before it.
        members[2].add_flag(mistake).spawn();
        members[2].wait_for_line("now serving peer/client/metrics");
        serve_all(&mut members[..2]).expect("they have a quorum");

        expect_last_apart(&members);
        explain(&members[2..], "* belongs to another cluster than *");
        expect_remedy(&mut members);
    }
}

#[test]
fn a_member_that_has_first_run_alone_is_named() {
    let mut members = setup().build_cluster(3);
    let alone = format!("--initial-cluster={}", members[2].cluster_entry());
    members[2].add_flag(alone).serve();
    members[2].stop();

    serve_all(&mut members[..2]).expect("they have a quorum");
    members[2].set_flags(&["--unsafe-no-fsync"]).serve();

    expect_last_apart(&members);
    expect_remedy(&mut members);
}

#[test]
fn members_that_wait_for_the_same_settings_wait_for_the_operator() {
    let mut members = setup().flags(["--initial-cluster-state=auto"]).build_cluster(2);
    members[1].add_flag("--initial-cluster-token=mistyped");
    for member in &mut members {
        member.spawn();
    }

    let said = explain(&members, "m0: *has another --initial-cluster or --initial-cluster-token");
    assert!(said.lines().nth(1).is_some_and(|it| it.contains("It waits for you")), "{said}");
}

#[test]
fn the_endpoints_of_two_healthy_clusters_are_told_apart_even_without_a_login() {
    let members = [0, 1].map(|_| setup().flags(["--bcrypt-cost=4"]).start());
    let [one, other] = members.each_ref().map(|it| it.client);
    let first = format!("The endpoints belong to different clusters: {one} to *; {other} to ");
    assert!(explain(&members, &first).contains("Correct `--endpoints`"));

    for line in ["user add root:secret", "user grant-role root root", "auth enable"] {
        ctl(&members[1..], line).expect(line);
    }
    explain(&members, &first);
}

#[test]
fn clusters_of_one_that_have_the_same_settings_are_told_apart() {
    let unstarted = setup().build();
    let url = unstarted.peer_url();
    let flags =
        [format!("--initial-advertise-peer-urls={url}"), format!("--initial-cluster=same={url}")];
    let members = [0, 1].map(|_| setup().flags(["--name=same"]).flags(flags.clone()).start());

    let [one, other] = members.each_ref().map(|it| it.client);
    let clusters = format!("{one} to *; {other} to another one with the ID ");
    explain(&members, &format!("The endpoints belong to different clusters: {clusters}"));
}

#[test]
fn each_tls_file_that_does_not_load_is_named_until_it_loads() {
    let folder = tempfile::tempdir().expect("make a folder");
    let authority = Authority::new(folder.path(), "ca");
    authority.sign("client");
    authority.sign("peer");
    authority.revoke("client", &[7]);
    authority.revoke("peer", &[7]);
    fs::copy(folder.path().join("ca.pem"), folder.path().join("peers.pem")).expect("copy a file");

    let mut members = setup().folder(folder.path()).build_cluster(3);
    let files = [
        ("cert-file", "client.pem", "cert-file"),
        ("key-file", "client.key", "cert-file"),
        ("trusted-ca-file", "ca.pem", "trusted-ca-file"),
        ("client-crl-file", "client.crl", "client-crl-file"),
        ("peer-cert-file", "peer.pem", "peer-cert-file"),
        ("peer-key-file", "peer.key", "peer-cert-file"),
        ("peer-trusted-ca-file", "peers.pem", "peer-trusted-ca-file"),
        ("peer-crl-file", "peer.crl", "peer-crl-file"),
    ];
    for (flag, file, _) in files {
        members[2].add_flag(format!("--{flag}={file}"));
    }
    serve_all(&mut members).expect("they start");

    // The first member knows of the files only from the last one.
    let ask = |name: &str| ctl(&members[..1], &format!("member ok-to-stop {name}"));
    for (_, file, flag) in files {
        let path = folder.path().join(file);
        let sound = fs::read(&path).expect("read a file");

        fs::write(&path, "broken").expect("write a file");
        explain(&members[..1], &format!("m2 *cannot load its changed TLS files: --{flag}"));
        until("m2 must not stop", async || ask("m2").err().filter(|it| it.contains(flag)));
        until("m1 may stop", async || ask("m1").ok());

        fs::write(&path, sound).expect("write a file");
        until("m2 may stop", async || ask("m2").ok());
    }

    explain(&members, "* has no problem");
}
