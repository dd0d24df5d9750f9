//! A queue of the REST API with writers on all members.

use std::collections::BTreeMap;

use serde_json::Value;
use testkit::http1;

use crate::cluster::members::{Cluster, Settings};

const WRITERS: usize = 48;
const WRITER_JOBS: usize = 5;

#[test]
fn many_writers_append_in_order_with_few_transactions() {
    let cluster = Cluster::start(Settings::with_stable_leader());
    cluster.wait_for_leader();
    let ports = [1, 2, 3].map(|number| cluster.client_address(number).port());

    let write = move |writer: usize| {
        let post = |job| {
            let value = format!("{writer}.{job}");
            let response = http1::try_send(ports[writer % 3], "POST /kv/jobs", "", &value);
            let response = response.expect("a response");
            assert_eq!(response.status, 201, "{}", response.body);
            (value, response.head)
        };
        (0..WRITER_JOBS).map(post).collect::<Vec<_>>()
    };
    let writers: Vec<_> = (0..WRITERS).map(|it| std::thread::spawn(move || write(it))).collect();
    let heads: BTreeMap<_, _> =
        writers.into_iter().flat_map(|it| it.join().expect("all jobs are accepted")).collect();

    let list = http1::get(ports[0], "/kv/jobs/?prefix&limit=1000").1;
    let list: Value = serde_json::from_str(&list).expect("JSON");
    let items = list["items"].as_array().expect("a list");
    assert_eq!(items.len(), WRITERS * WRITER_JOBS);
    assert!(items.is_sorted_by_key(|item| item["create_revision"].as_i64()), "{list}");
    for item in items {
        let [key, value] = ["key", "value"].map(|name| item[name].as_str().expect("text"));
        assert!(heads[value].contains(&format!("location: /kv/{key}\r\n")), "{item}");
        assert!(key["jobs/".len()..].parse().ok() <= item["create_revision"].as_i64(), "{item}");
    }

    // Each job can defeat one transaction of each other member.
    let count: usize = ports.into_iter().map(transactions).sum();
    assert!((items.len()..=3 * items.len()).contains(&count), "{count} transactions");
}

fn transactions(port: u16) -> usize {
    let metrics = http1::get(port, "/metrics").1;
    let lines = metrics.lines().filter(|it| it.starts_with("grpc_server_handled_total"));
    let lines = lines.filter(|it| it.contains(r#""Txn""#));
    lines.filter_map(|it| it.rsplit(' ').next()?.parse::<usize>().ok()).sum()
}

/// One after the other, the last ones would wait too long for their turn, and get 429.
#[test]
fn without_a_quorum_all_writers_are_told_so() {
    let mut members = testkit::Setup::new().flags(["--request-timeout=2s"]).start_cluster(2);
    let port = members[0].client_port;
    members[1].kill();

    std::thread::scope(|scope| {
        for _ in 0..20 {
            scope.spawn(|| assert_eq!(http1::send(port, "POST /kv/jobs", "", "job").0, 503));
        }
    });
}
