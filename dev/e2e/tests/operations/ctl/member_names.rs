//! Every command that takes the id of a member also takes its name.

use e2e::until;
use testkit::finished::run;
use testkit::programs::{bare, metastorectl};
use testkit::{Member, Setup, serve_all};

/// The output, or the error.
fn ctl(members: &[Member], line: &str) -> Result<String, String> {
    let endpoints: Vec<String> = members.iter().map(Member::client_url).collect();
    let mut command = bare(metastorectl(), members[0].folder());
    command.env("ETCDCTL_ENDPOINTS", endpoints.join(",")).env("ETCDCTL_COMMAND_TIMEOUT", "30s");

    let finished = run(command.args(line.split(' ')), b"").expect("it starts");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    if finished.code == Some(0) { Ok(text(&finished.stdout)) } else { Err(text(&finished.stderr)) }
}

fn id_of(members: &[Member], index: usize) -> String {
    let list = ctl(members, "member list").expect("it has a quorum");
    let url = format!(" {},", members[index].peer_url());
    let row = list.lines().find(|row| row.contains(&url)).expect("it is a member");
    row.split(',').next().expect("an id").to_owned()
}

fn rename(members: &mut [Member], index: usize, name: &str) {
    members[index].stop();
    members[index].add_flag(format!("--name={name}")).serve();
}

#[test]
fn members_are_changed_by_their_names() {
    let mut members = Setup::new().flags(["--unsafe-no-fsync"]).build_cluster(3);
    serve_all(&mut members).expect("they bootstrap");
    // This name is also a hexadecimal number.
    rename(&mut members, 2, "db2");
    let id = id_of(&members, 2);
    let changes = |line: &str, endpoints_count: usize, id: &str| {
        let output = until(line, async || ctl(&members[..endpoints_count], line).ok());
        assert!(output.contains(&format!(" {id}")), "{line}: {output}");
    };

    changes("move-leader db2", 3, &id);
    changes("move-leader m0", 3, &id_of(&members, 0));
    changes(&format!("member update db2 --peer-urls={}", members[2].peer_url()), 1, &id);
    changes("member demote db2", 1, &id);
    changes("member promote db2", 1, &id);
    changes("member remove db2", 1, &id);

    let list = ctl(&members[..1], "member list").expect("it has a quorum");
    assert!(list.lines().count() == 2 && !list.contains(&id), "{list}");
}

#[test]
fn an_unknown_or_ambiguous_name_changes_nothing() {
    let mut members = Setup::new().flags(["--unsafe-no-fsync"]).build_cluster(3);
    serve_all(&mut members).expect("they bootstrap");
    rename(&mut members, 2, "m1");
    let before = ctl(&members, "member list");

    for command in [
        "move-leader",
        "member remove",
        "member promote",
        "member demote",
        "member update --peer-urls=http://127.0.0.1:1",
        "member ok-to-stop",
        "repair allow",
    ] {
        for (name, reason) in [("m1", "several members have"), ("m9", "no member has")] {
            let line = format!("{command} {name}");
            // During an election, `move-leader` finds no leader.
            until(&line, async || {
                ctl(&members, &line).expect_err(&line).contains(reason).then_some(())
            });
        }
    }

    let error = ctl(&members, "member remove 123").expect_err("it is no member");
    assert!(error.starts_with("Error: etcdserver: member not found"), "{error}");
    assert_eq!(ctl(&members, "member list"), before);
}
