//! Members that log in JSON and do not sync.

use metastore_proto::etcdserverpb::{PutRequest, RangeRequest};
use testkit::Member;

const FLAGS: &[&str] = &["--log-format=json", "--unsafe-no-fsync"];

pub(crate) fn start(flags: &[&str]) -> Member {
    Member::start(&[FLAGS, flags].concat())
}

/// Kills the process and starts it on the same data with these flags.
pub(crate) fn crash(member: &mut Member, flags: &[&str]) {
    member.kill();
    member.set_flags(&[FLAGS, flags].concat()).serve();
}

/// Waits for a line after the startup that contains `words` in this order.
pub(crate) fn log_line(member: &Member, words: &[&str]) -> String {
    let mut is_ready = false;
    member.process().wait_for_match(&words.join(" "), |line| {
        is_ready |= line.contains(testkit::READY);
        is_ready && contains_in_order(line, words)
    })
}

fn contains_in_order(line: &str, words: &[&str]) -> bool {
    let mut rest = line;
    words.iter().all(|word| {
        let after = rest.split_once(word).map(|(_, after)| after);
        after.inspect(|after| rest = after).is_some()
    })
}

pub(crate) fn put(key: &str, value: impl Into<bytes::Bytes>) -> PutRequest {
    PutRequest { key: key.to_owned().into(), value: value.into(), ..PutRequest::default() }
}

pub(crate) fn get(key: &str, revision: i64) -> RangeRequest {
    RangeRequest { key: key.to_owned().into(), revision, ..RangeRequest::default() }
}
