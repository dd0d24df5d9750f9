//! Removes from answers what differs between two runs of etcd.
//!
//! | what | where |
//! |---|---|
//! | raft terms and indexes | every header, `Status` |
//! | sizes in bytes | `Status` |
//! | the storage version in the first seconds after a kill | `Status` |
//! | the number of messages of a result | `RangeStream`, `Snapshot` |
//! | the order of unordered lists | leases, keys of a lease, alarms |
//! | spaces in the text form of an alarm | `Status.errors` |
//! | an id that the server has chosen | `LeaseGrant` without an id |
//! | the remaining time of a lease, by up to two seconds | `LeaseTimeToLive` |
//! | the kind of space in errors of the protobuf library | the status of an invalid request |
//! | compression of the answer | a compressed request |

use aws_lc_rs::digest;
use prost_reflect::{DynamicMessage, ReflectMessage as _, Value};

use crate::answer::{Answer, Difference};
use crate::schema;

/// Both servers are asked within this time.
const TTL_TOLERANCE_S: u64 = 2;

pub(crate) fn normalise(answer: &mut Answer) {
    match answer.path.as_str() {
        "/etcdserverpb.KV/RangeStream" => join_messages(answer),
        "/etcdserverpb.Maintenance/Snapshot" => check_snapshot(answer),
        _ => {}
    }
    answer.messages.iter_mut().for_each(walk);
    // The protobuf library randomly uses one of two kinds of space in its errors.
    answer.text = answer.text.replace('\u{a0}', " ");
}

/// Whether this difference is caused by the time between the two requests and by restarts, which took
/// `restarts_s`.
pub(crate) fn is_timing(difference: &Difference, restarts_s: u64) -> bool {
    let seconds = |text: &str| text.parse::<i64>().ok();
    difference.place == "LeaseTimeToLiveResponse.TTL"
        && seconds(&difference.etcd).zip(seconds(&difference.subject)).is_some_and(
            |(one, other)| {
                one > 0 && other > 0 && one.abs_diff(other) <= TTL_TOLERANCE_S + restarts_s
            },
        )
}

/// Removes the id of a lease.
pub(crate) fn remove_id(answer: &mut Answer, id: i64) {
    for message in &mut answer.messages {
        if message.get_field_by_name("ID").is_some_and(|found| found.as_i64() == Some(id)) {
            message.clear_field_by_name("ID");
        }
    }
}

fn walk(message: &mut DynamicMessage) {
    let name = message.descriptor().name().to_owned();
    for field in message.descriptor().fields() {
        if is_ignored(&name, field.name()) {
            message.clear_field(&field);
        }
        if !message.has_field(&field) {
            continue;
        }
        let is_unordered = is_unordered(&name, field.name());
        match message.get_field_mut(&field) {
            // Until etcd has raised it to its own.
            Value::String(version) if field.name() == "storageVersion" && version == "3.5.0" => {
                *version = "3.7.0".to_owned();
            }
            Value::Message(inner) => walk(inner),
            Value::List(items) => {
                for item in &mut *items {
                    match item {
                        Value::Message(inner) => walk(inner),
                        Value::String(text) if name == "StatusResponse" => {
                            *text = text.split_whitespace().collect::<Vec<_>>().join(" ");
                        }
                        _ => {}
                    }
                }
                if is_unordered {
                    items.sort_by_key(schema::value_text);
                }
            }
            _ => {}
        }
    }
}

fn is_ignored(message: &str, field: &str) -> bool {
    match message {
        "ResponseHeader" => field == "raft_term",
        "StatusResponse" => {
            ["raftTerm", "raftIndex", "raftAppliedIndex", "dbSize", "dbSizeInUse"].contains(&field)
        }
        _ => false,
    }
}

fn is_unordered(message: &str, field: &str) -> bool {
    [
        ("LeaseLeasesResponse", "leases"),
        ("LeaseTimeToLiveResponse", "keys"),
        ("AlarmResponse", "alarms"),
        ("StatusResponse", "errors"),
    ]
    .contains(&(message, field))
}

/// Joins the messages of a streamed range, if each of them is correct.
fn join_messages(answer: &mut Answer) {
    let Some((last, pieces)) = answer.messages.split_last() else { return };
    let part = |message: &DynamicMessage, field: &str| {
        let response = message.get_field_by_name("range_response")?;
        response
            .as_message()
            .map(|response| response.get_field_by_name(field).map(|v| v.into_owned()))?
    };
    let mut kvs = Vec::new();
    for piece in pieces {
        let keys = part(piece, "kvs").and_then(|keys| keys.as_list().map(<[Value]>::to_vec));
        let is_last = ["count", "more"].iter().any(|field| {
            let value = part(piece, field);
            value.is_some_and(|value| value != Value::I64(0) && value != Value::Bool(false))
        });
        match keys {
            Some(keys) if !keys.is_empty() && !is_last => kvs.extend(keys),
            // Not joined, the comparison finds a difference.
            _ => return,
        }
    }
    let mut whole = last.clone();
    if let Some(response) =
        whole.get_field_by_name_mut("range_response").and_then(Value::as_message_mut)
        && let Some(list) = response.get_field_by_name_mut("kvs").and_then(Value::as_list_mut)
    {
        kvs.append(list);
        *list = kvs;
    }
    answer.messages = vec![whole];
}

/// Replaces the messages of a snapshot by its version, after checking sizes and hash. The content depends
/// on the server.
fn check_snapshot(answer: &mut Answer) {
    let Some((last, parts)) = answer.messages.split_last() else { return };
    let bytes = |message: &DynamicMessage| {
        message
            .get_field_by_name("blob")
            .and_then(|blob| blob.as_bytes().cloned())
            .unwrap_or_default()
    };
    let remaining = |message: &DynamicMessage| {
        message.get_field_by_name("remaining_bytes").and_then(|left| left.as_u64()).unwrap_or(0)
    };
    let mut left: u64 = parts.iter().map(|part| bytes(part).len() as u64).sum();
    let total = left;
    let mut hash = digest::Context::new(&digest::SHA256);
    let mut is_announced = true;
    for part in parts {
        let blob = bytes(part);
        left -= blob.len() as u64;
        is_announced &= remaining(part) == left;
        hash.update(&blob);
    }
    let is_hashed = bytes(last)[..] == *hash.finish().as_ref();
    let is_recognised = total > 0 && total.is_multiple_of(512);
    if !(is_announced && is_hashed && is_recognised && remaining(last) == 0) {
        answer.text = format!("announced {is_announced}, hashed {is_hashed}, {total} bytes");
    }
    let mut whole = last.clone();
    whole.clear_field_by_name("blob");
    let is_versioned = parts
        .iter()
        .all(|part| part.get_field_by_name("version") == last.get_field_by_name("version"));
    if !is_versioned {
        whole.clear_field_by_name("version");
    }
    answer.messages = vec![whole];
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use metastore_proto::etcdserverpb as pb;
    use prost::Message as _;
    use testkit::grpc::Reply;

    use super::*;

    fn snapshot(change: impl Fn(&mut Vec<pb::SnapshotResponse>)) -> String {
        let data = [vec![1; 512], vec![2; 1024]];
        let part = |remaining_bytes, blob: &[u8]| pb::SnapshotResponse {
            remaining_bytes,
            blob: Bytes::copy_from_slice(blob),
            version: "3.7.0".to_owned(),
            ..pb::SnapshotResponse::default()
        };
        let hash = digest::digest(&digest::SHA256, &data.concat());
        let mut messages = vec![part(1024, &data[0]), part(0, &data[1]), part(0, hash.as_ref())];
        change(&mut messages);
        let messages = messages.iter().map(|message| message.encode_to_vec().into()).collect();
        let reply = Reply { code: Some(0), messages, ..Reply::default() };
        let mut answer = Answer::of("/etcdserverpb.Maintenance/Snapshot", reply);
        normalise(&mut answer);
        answer.text
    }

    #[test]
    fn a_snapshot_with_wrong_sizes_or_hash_is_found() {
        assert_eq!(snapshot(|_| {}), "");
        for change in [
            |parts: &mut Vec<pb::SnapshotResponse>| parts[0].remaining_bytes += 1,
            |parts: &mut Vec<pb::SnapshotResponse>| parts[2].blob = vec![0; 32].into(),
            |parts: &mut Vec<pb::SnapshotResponse>| drop(parts.remove(1)),
            |parts: &mut Vec<pb::SnapshotResponse>| parts[1].blob = vec![2; 1023].into(),
        ] {
            assert_ne!(snapshot(change), "");
        }
    }

    fn streamed(pieces: &[pb::RangeResponse]) -> usize {
        let encoded = pieces.iter().map(|piece| {
            let message = pb::RangeStreamResponse { range_response: Some(piece.clone()) };
            message.encode_to_vec().into()
        });
        let reply = Reply { code: Some(0), messages: encoded.collect(), ..Reply::default() };
        let mut answer = Answer::of("/etcdserverpb.KV/RangeStream", reply);
        normalise(&mut answer);
        answer.messages.len()
    }

    #[test]
    fn the_messages_of_a_streamed_range_are_joined_if_they_are_correct() {
        let kvs = vec![metastore_proto::mvccpb::KeyValue { key: "a".into(), ..Default::default() }];
        let piece = pb::RangeResponse { kvs, ..pb::RangeResponse::default() };
        let counted = pb::RangeResponse { count: 2, ..piece.clone() };
        assert_eq!(streamed(&[piece.clone(), piece.clone(), counted.clone()]), 1);
        assert_eq!(streamed(&[counted.clone(), counted.clone()]), 2, "counted before the end");
        assert_eq!(streamed(&[pb::RangeResponse::default(), counted]), 2, "an empty piece");
    }
}
