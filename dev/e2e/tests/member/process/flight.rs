//! The flight recorder, and where the time of requests goes.

use std::time::{Duration, Instant};

use testkit::client::put;
use testkit::http1::get;
use testkit::metrics::metric;
use testkit::{Cluster, Member, PATIENCE};

fn stage_count(port: u16, stage: &str) -> f64 {
    metric(port, &format!("metastore_request_stage_seconds_count{{stage=\"{stage}\"}}"))
}

/// Waits until a record was written for this reason.
fn written_record(member: &Member, reason: &str) -> String {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let files =
            std::fs::read_dir(member.data_dir().join(testkit::files::FLIGHT)).into_iter().flatten();
        let mut files = files.map(|file| file.expect("a file").path());
        let name = format!("-{reason}.txt");
        if let Some(file) = files.find(|file| file.to_string_lossy().ends_with(&name)) {
            return std::fs::read_to_string(file).expect("a text");
        }
        assert!(Instant::now() < deadline, "no record");
        get(member.client_port, "/livez");
    }
}

#[tokio::test]
async fn a_signal_and_a_stall_write_what_the_member_did() {
    let timing = ["--heartbeat-interval=20", "--election-timeout=200"];
    let mut member = Member::start(&[timing[0], timing[1], "--warning-stall-duration=1ms"]);
    let sent = "etcd_network_client_grpc_sent_bytes_total";
    assert_eq!(metric(member.client_port, sent), 0.0, "HTTP does not count");
    member.kv().await.put(put("secret", "1")).await.expect("it is written");
    assert!(metric(member.client_port, sent) > 0.0);
    for stage in ["queue", "log", "sync", "replicate", "apply", "send"] {
        assert!(stage_count(member.client_port, stage) >= 1.0, "{stage}");
    }

    let process = rustix::process::Pid::from_raw(member.process().id().cast_signed());
    rustix::process::kill_process(process.expect("not 0"), rustix::process::Signal::USR1)
        .expect("it runs");
    let record = written_record(&member, "signal");
    assert!(record.contains(" leads in term "), "{record}");
    assert!(!record.contains("secret"), "{record}");
    let (_, threads) = record.split_once("\nthreads: ").expect("a table");
    assert!(threads.contains(" flight-recorder "), "{threads}");
    let shown = get(member.client_port, "/debug/flight-recorder").1;
    assert!(shown.starts_with("flight record of MetaStore "), "{shown}");

    member.pause();
    // A request that nobody answers takes longer than an election timeout.
    let address = ("127.0.0.1", member.client_port);
    let mut client = std::net::TcpStream::connect(address).expect("the system answers");
    client.set_read_timeout(Some(Duration::from_secs(1))).expect("a time that is not zero");
    std::io::Read::read(&mut client, &mut [0]).expect_err("the member does not run");
    member.resume();
    let record = written_record(&member, "stall");
    // On a slow machine, the record may be about another stall.
    let stalls = [" did not run for ", " stuck ", " none has been applied for "];
    assert!(stalls.iter().any(|stall| record.contains(stall)), "{record}");
}

#[tokio::test]
async fn members_measure_their_distance_and_confirm_reads() {
    let cluster = Cluster::with_short_times(&[]);
    cluster.put(0, "a", "1").await;
    cluster.read(1, "a").await;
    assert!(stage_count(cluster[1].client_port, "confirm") >= 1.0);
    let other = format!("{{To=\"{:x}\"}}", cluster.id(2).await);
    let measured = format!("etcd_network_peer_round_trip_time_seconds_count{other}");
    let deadline = Instant::now() + PATIENCE;
    while metric(cluster[1].client_port, &measured) < 1.0 {
        assert!(Instant::now() < deadline, "no answer was measured");
    }
}
