//! A member whose data differs from that of all other voters keeps a copy, and repairs itself.

use std::fs;

use testkit::finished::run;
use testkit::programs::{bare, metastore};
use testkit::{Cluster, Member, Setup, eventually, http1, serve_all};

use crate::process::falsified_log::replace_in_log;

pub(super) const ENCRYPTION: &str = "--encryption-key-command=printf %064d 7";
const KEPT: &str = "kept the outvoted data";
const REPAIRED: &str = "has the data of the majority now";
const NO_COMPARISONS: &str = "--corrupt-check-time=24h";

/// Runs `metastore` in the working directory of a member. Returns its output, or its error.
pub(super) fn command(member: &Member, line: &str, flags: &[&str]) -> Result<String, String> {
    let mut command = bare(metastore(), member.folder());
    let finished = run(command.args(line.split(' ')).args(flags), b"").expect("it starts");
    let text = |bytes| String::from_utf8_lossy(bytes).trim().to_owned();
    if finished.code == Some(0) { Ok(text(&finished.stdout)) } else { Err(text(&finished.stderr)) }
}

/// Repeats a command of `metastorectl` until it succeeds.
async fn ctl(member: &Member, line: &str) -> String {
    let (line, mut output) =
        (format!("ctl {line} --endpoints={}", member.client_url()), String::new());
    eventually(&line, async || command(member, &line, &[]).map(|text| output = text).is_ok()).await;
    output
}

/// The files in the directories that a member has set aside.
fn kept_files(member: &Member) -> Vec<String> {
    let names = |path| {
        let entries = fs::read_dir(path).expect("a directory");
        entries.map(|entry| entry.expect("an entry").file_name().to_string_lossy().into_owned())
    };
    let folders = names(member.data_dir()).filter(|name| name.starts_with("set-aside-"));
    let files = |folder: String| {
        names(member.data_dir().join(&folder)).map(move |file| format!("{folder}/{file}"))
    };
    folders.flat_map(files).collect()
}

/// Stops a member, and changes a value in its log.
async fn falsify(member: &mut Member) {
    ctl(member, "put key right").await;
    ctl(member, "upgrade finalize").await;
    member.stop();
    replace_in_log(&member.data_dir(), b"right", b"wrong");
}

#[tokio::test]
async fn an_outvoted_leader_repairs_itself_but_an_alarm_alone_repairs_nothing() {
    let mut cluster = Cluster::with_short_times(&[NO_COMPARISONS]);
    falsify(&mut cluster[2]).await;
    cluster.serve(2, &["--corrupt-check-time=300ms"]);
    cluster.lead_for_a_moment(2).await;
    cluster[2].wait_for_line(REPAIRED);
    assert_eq!(cluster.local_value(2, "key").await.expect("it serves"), "right");
    cluster.put(2, "key", "newer").await;

    let id = cluster.id(2).await;
    let alarm = format!(r#"{{"action":"ACTIVATE","memberID":"{id}","alarm":"CORRUPT"}}"#);
    let raise = || http1::send(cluster[2].client_port, "POST /v3/maintenance/alarm", "", &alarm);
    eventually("the alarm is raised", async || raise().0 == 200).await;
    // A startup examines the alarm before the member is ready.
    cluster[2].kill();
    cluster.serve(2, &[]);
    assert_eq!(cluster.local_value(2, "key").await.expect("it serves"), "newer");
    assert_eq!(kept_files(&cluster[2]), ["set-aside-outvoted-1/snapshot.db"]);
    assert!(ctl(&cluster[2], "alarm list").await.contains("CORRUPT"));

    // This is what a kill between the installation and the end of the repair leaves.
    cluster[2].kill();
    fs::write(cluster[2].data_dir().join("set-aside-outvoted-1/REPAIRING"), "")
        .expect("it is written");
    cluster.serve(2, &[]);
    cluster[2].wait_for_line(REPAIRED);
    cluster.put(2, "key", "newest").await;
}

#[tokio::test]
async fn a_second_voter_waits_for_a_person_and_restarts_make_no_further_copies() {
    let mut cluster = Cluster::with_short_times(&[]);
    falsify(&mut cluster[2]).await;
    cluster.serve(2, &["--feature-gates=InitialCorruptCheck=true"]);
    cluster[2].wait_for_line(REPAIRED);
    assert_eq!(cluster.local_value(2, "key").await.expect("it serves"), "right");

    falsify(&mut cluster[1]).await;
    for _ in 0..2 {
        cluster.serve(1, &[]);
        cluster[1].wait_for_line(KEPT);
        cluster.local_value(1, "key").await.expect_err("the budget is used up");
        cluster[1].kill();
    }
    cluster.serve(1, &["--rebuild"]);
    assert_eq!(cluster.local_value(1, "key").await.expect("it serves"), "right");
    assert_eq!(kept_files(&cluster[1]), ["set-aside-outvoted-1/snapshot.db"]);
    cluster.put(1, "key", "newer").await;
}

#[tokio::test]
async fn a_repair_waits_for_the_third_voter_and_leaves_no_alarm() {
    // Only the leader that has raised an alarm without a name withdraws it.
    let mut cluster = Cluster::with_short_times(&[NO_COMPARISONS]);
    cluster[0].stop();
    cluster.serve(0, &["--corrupt-check-time=300ms"]);
    falsify(&mut cluster[2]).await;
    cluster[1].kill();
    cluster.serve(2, &[]);
    lead_until(&cluster, "alarm raised").await;
    assert_eq!(kept_files(&cluster[2]), [""; 0]);

    cluster.serve(1, &[]);
    lead_until(&cluster, REPAIRED).await;
    assert_eq!(cluster.local_value(2, "key").await.expect("it serves"), "right");
    ctl(&cluster[2], "put key newer").await;
}

/// Lets the first member lead, despite elections, until the last one has logged this.
async fn lead_until(cluster: &Cluster, line: &str) {
    eventually(line, async || {
        cluster.lead(0).await;
        cluster[2].log().contains(line)
    })
    .await;
}

#[tokio::test]
async fn a_standby_that_differs_stops_serving_and_raises_no_alarm() {
    let mut members = Setup::new().flags(Cluster::SHORT_TIMES).build_cluster(3);
    let mut standby = members.remove(2);
    let voters = format!("{},{}", members[0].cluster_entry(), members[1].cluster_entry());
    for member in &mut members {
        member.add_flag("--strict-reconfig-check=false").setup.initial_cluster = voters.clone();
    }
    serve_all(&mut members).expect("they start");
    ctl(&members[0], "upgrade finalize").await;
    ctl(&members[0], &format!("member add m2 --standby --peer-urls={}", standby.peer_url())).await;
    standby.add_flag("--initial-cluster-state=existing").serve();
    falsify(&mut standby).await;

    standby.add_flag("--auto-repair=false").serve();
    standby.wait_for_line("the data of this member differs");
    assert_eq!(http1::get(standby.client_port, "/readyz/data_corruption").0, 503);
    assert_eq!(http1::get(standby.client_port, "/health").0, 503);
    ctl(&members[0], "put other value").await;
    standby.stop();
    assert_eq!(kept_files(&standby), [""; 0]);

    standby.add_flag("--auto-repair=true").serve();
    standby.wait_for_line(REPAIRED);
    assert_eq!(ctl(&standby, "get key --print-value-only").await, "right");
    assert!(members.iter().all(|voter| !voter.log().contains("alarm raised")));
}

/// An encrypted log cannot be changed, so the members are restored from backups that differ in one value.
#[tokio::test]
async fn the_copy_of_an_encrypted_member_is_an_encrypted_backup_with_its_tenants() {
    let engine = if cfg!(feature = "rocksdb") { "--engine=rocksdb" } else { "--engine=memory" };
    let mut source = Member::start(&[]);
    ctl(&source, "keyspace create shop").await;
    ctl(&source, "--keyspace shop put key right").await;
    source.stop();
    command(&source, "repair --data-dir data right.db", &[]).expect("it is saved");
    replace_in_log(&source.data_dir(), b"right", b"wrong");
    command(&source, "repair --data-dir data wrong.db", &[]).expect("it is saved");

    let setup = Setup::new()
        .folder(source.folder())
        .flags(Cluster::SHORT_TIMES)
        .flags([engine, ENCRYPTION]);
    let mut members = setup.build_cluster(3);
    for (at, file) in ["right.db", "right.db", "wrong.db"].into_iter().enumerate() {
        let (cluster, url) = (&members[at].setup.initial_cluster, members[at].peer_url());
        let restore = format!(
            "snapshot restore {file} --data-dir m{at} --name m{at} --initial-cluster {cluster} --initial-advertise-peer-urls {url}"
        );
        command(&source, &restore, &[engine, ENCRYPTION]).expect("it is restored");
    }
    serve_all(&mut members).expect("they start");
    members[2].wait_for_line(REPAIRED);
    let get = "--keyspace shop get key --print-value-only";
    assert_eq!(ctl(&members[2], get).await, "right");

    let restore = "snapshot restore m2/set-aside-outvoted-1/snapshot.db --data-dir kept";
    let error = command(&source, restore, &[]).expect_err("it has no key");
    assert!(error.contains("is encrypted"), "{error}");
    command(&source, restore, &[ENCRYPTION]).expect("it is restored");
    let kept = Setup::new().folder(source.folder()).data_dir("kept").flags([ENCRYPTION]).start();
    assert_eq!(ctl(&kept, get).await, "wrong");
}
