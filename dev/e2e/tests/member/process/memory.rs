//! A member under overload stays below its memory limit, because it refuses requests.

use std::time::Instant;

use metastore_proto::etcdserverpb as pb;
use testkit::Member;
use testkit::PATIENCE;
use testkit::client::put;
use testkit::http1;
use tokio::task::JoinSet;

const LIMIT_BYTES: u64 = 400 << 20;
const VALUE_BYTES: usize = 1_000_000;
const WRITERS: usize = 16;
/// Without a limit, all values would take twice as much.
const PUTS: usize = 50;
const REFUSALS: [&str; 2] =
    ["etcdserver: too many requests", "etcdserver: mvcc: database space exceeded"];

#[tokio::test]
async fn overload_is_refused_before_the_memory_is_used_up() {
    let limit = format!("--max-memory-bytes={LIMIT_BYTES}");
    let member = Member::start(&[
        &limit,
        "--engine=memory",
        "--quota-backend-bytes=-1",
        "--unsafe-no-fsync",
    ]);
    let mut writers = JoinSet::new();
    for writer in 0..WRITERS {
        let mut kv = member.kv().await;
        writers.spawn(async move {
            let mut refusals = 0;
            for number in 0..PUTS {
                let value = "x".repeat(VALUE_BYTES);
                match kv.put(put(&format!("{writer} {number}"), &value)).await {
                    Ok(_) => {}
                    Err(refused) => {
                        assert!(REFUSALS.contains(&refused.message()), "{refused}");
                        refusals += 1;
                    }
                }
            }
            refusals
        });
    }
    let refusals: usize = writers.join_all().await.into_iter().sum();
    assert!(refusals > 0 && refusals < WRITERS * PUTS, "{refusals}");
    let peak = member.process().peak_bytes().expect("it runs");
    assert!(peak < LIMIT_BYTES, "{peak} bytes");

    member.wait_for_line("the data fills the memory");
    let (Ok(text) | Err(text)) = super::keyspaces::ctl(&member, "default", "explain");
    assert!(text.contains("NOSPACE") && text.contains("MB for data and index"), "{text}");

    // What frees memory is served, and then the alarm clears itself.
    assert_eq!(http1::get(member.client_port, "/livez").0, 200);
    let mut kv = member.kv().await;
    let all = pb::DeleteRangeRequest {
        key: "\0".into(),
        range_end: "\0".into(),
        ..pb::DeleteRangeRequest::default()
    };
    let revision = kv.delete_range(all).await.expect("delete").into_inner().header;
    let revision = revision.expect("a header").revision;
    kv.compact(pb::CompactionRequest { revision, physical: true }).await.expect("compact");
    let freed = Instant::now();
    while kv.put(put("after", &"x".repeat(VALUE_BYTES))).await.is_err() {
        assert!(freed.elapsed() < PATIENCE, "there is no space");
    }
}
