//! Finds the keys of API v2 in the files of etcd 3.4 and 3.5. MetaStore does not serve them, and must not drop them silently.
//!
//! ```text
//! the store in the newest snapshot file ─▶ the requests in the log after it ─▶ the keys below /1
//! ```
//!
//! The indexes of that store are not followed. In doubt, a key therefore stays: after a deletion with `prevIndex`, and if `POST` has
//! named it by an index, until its directory is deleted.

use std::collections::BTreeMap;

use chrono::DateTime;
use prost::Message;
use serde::Deserialize;

use super::wal::LogEntry;

/// The directory of clients.
const CLIENTS: &str = "/1";
/// Stands for a name that is not known.
const UNNAMED: &str = "*";
const NEVER: i64 = i64::MAX;

#[derive(Clone, PartialEq, Eq, Message)]
struct Request {
    #[prost(string, tag = "2")]
    method: String,
    #[prost(bytes = "vec", tag = "3")]
    path: Vec<u8>,
    #[prost(bytes = "vec", tag = "4")]
    value: Vec<u8>,
    #[prost(bool, tag = "5")]
    is_directory: bool,
    #[prost(bytes = "vec", tag = "6")]
    previous_value: Vec<u8>,
    #[prost(uint64, tag = "7")]
    previous_index: u64,
    #[prost(bool, optional, tag = "8")]
    must_exist: Option<bool>,
    #[prost(int64, tag = "9")]
    expiry_ns: i64,
    #[prost(bool, tag = "12")]
    is_recursive: bool,
    #[prost(int64, tag = "15")]
    now_ns: i64,
    #[prost(bool, tag = "17")]
    keeps_value: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct StoreJson {
    root: NodeJson,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct NodeJson {
    value: String,
    expire_time: String,
    /// `None` for a key.
    children: Option<BTreeMap<String, NodeJson>>,
}

struct Node {
    /// `None` for a directory.
    value: Option<Vec<u8>>,
    expiry_ns: i64,
}

/// By path. A directory that was created along with a key has no entry.
#[derive(Default)]
struct Store {
    nodes: BTreeMap<String, Node>,
    /// No node expires earlier.
    next_expiry_ns: i64,
}

/// Whether an entry may be a request of API v2. Those begin with field 1, their id; those of API v3 have it in their header.
pub(super) fn is_request(request: &[u8]) -> bool {
    request.first() == Some(&0x08)
}

/// The keys after these entries. `snapshot` is empty if the log begins with its first entry.
pub(super) fn read(snapshot: &[u8], entries: &[LogEntry]) -> Vec<String> {
    let mut store = Store::default();
    match serde_json::from_slice::<StoreJson>(snapshot) {
        Ok(json) => store.load(String::new(), json.root),
        Err(_) if snapshot.is_empty() => {}
        // Its members could be read, so the keys of clients are nested too deeply.
        Err(_) => return vec![format!("/{UNNAMED}")],
    }
    let requests = entries.iter().map(|entry| &entry.request[..]).filter(|it| is_request(it));
    requests.filter_map(|it| Request::decode(it).ok()).for_each(|request| store.apply(request));
    let keys = store.below(CLIENTS).filter(|(_, node)| node.value.is_some());
    keys.map(|(path, _)| path[CLIENTS.len()..].to_owned()).collect()
}

impl Store {
    fn load(&mut self, path: String, json: NodeJson) {
        let value = json.children.is_none().then(|| json.value.into_bytes());
        for (name, child) in json.children.into_iter().flatten() {
            self.load(format!("{path}/{name}"), child);
        }
        self.nodes.insert(
            path,
            Node { value, expiry_ns: parse_time(&json.expire_time).unwrap_or(NEVER) },
        );
    }

    fn apply(&mut self, request: Request) {
        let mut path = String::from_utf8_lossy(&request.path).into_owned();
        if request.method == "POST" {
            path = format!("{path}/{UNNAMED}");
        }
        let old = self.nodes.get(&path);
        let old_value = old.and_then(|node| node.value.clone());
        let exists = old.is_some() || self.below(&path).next().is_some();
        let is_directory = exists && old_value.is_none();
        let is_rejected = path == CLIENTS
            || !(request.previous_value.is_empty()
                || old_value.as_ref() == Some(&request.previous_value));
        let is_certain = request.previous_index == 0 && request.method != "POST";
        match request.method.as_str() {
            "SYNC" => self.expire(request.now_ns),
            _ if is_rejected => {}
            "DELETE" if is_certain && (request.is_recursive || !is_directory) => self.remove(&path),
            "DELETE"
                if request.is_directory && is_directory && self.below(&path).next().is_none() =>
            {
                self.remove(&path)
            }
            "PUT" | "POST" => {
                let needs_old = request.keeps_value || request.previous_index > 0;
                let must_exist = request.must_exist.or(needs_old.then_some(true));
                // Only an update changes a directory.
                if must_exist.map_or(is_directory, |must_exist| must_exist != exists) {
                    return;
                }
                let asked_ns = if request.expiry_ns == 0 { NEVER } else { request.expiry_ns };
                let expiry_ns =
                    old.filter(|_| !is_certain).map_or(asked_ns, |old| old.expiry_ns.max(asked_ns));
                let value = match request.keeps_value || is_directory {
                    true => old_value,
                    false => (!request.is_directory).then_some(request.value),
                };
                self.next_expiry_ns = self.next_expiry_ns.min(expiry_ns);
                self.nodes.insert(path, Node { value, expiry_ns });
            }
            _ => {}
        }
    }

    fn expire(&mut self, now_ns: i64) {
        if now_ns < self.next_expiry_ns {
            return;
        }
        let expired = self.nodes.iter().filter(|(_, node)| node.expiry_ns <= now_ns);
        for path in expired.map(|(path, _)| path.clone()).collect::<Vec<_>>() {
            self.remove(&path);
        }
        self.next_expiry_ns = self.nodes.values().map(|node| node.expiry_ns).min().unwrap_or(NEVER);
    }

    fn remove(&mut self, path: &str) {
        for child in self.below(path).map(|(child, _)| child.clone()).collect::<Vec<_>>() {
            self.nodes.remove(&child);
        }
        self.nodes.remove(path);
    }

    fn below(&self, path: &str) -> impl Iterator<Item = (&String, &Node)> {
        // `0` follows `/` in ASCII.
        self.nodes.range(format!("{path}/")..format!("{path}0"))
    }
}

/// Nanoseconds since 1970. Go writes the year 1 for no time, which is out of their range.
fn parse_time(text: &str) -> Option<i64> {
    DateTime::parse_from_rfc3339(text).ok()?.timestamp_nanos_opt()
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    /// `/lock` expires at 5.5 s.
    const SNAPSHOT: &str = r#"{"Root":{"Children":{
        "0":{"Children":{"version":{"Value":"3.5.0","Children":null}}},
        "1":{"Children":{
            "empty":{"Children":{}},
            "dir":{"Children":{"a":{"Value":"x","ExpireTime":"0001-01-01T00:00:00Z","Children":null}}},
            "lock":{"Value":"x","ExpireTime":"1970-01-01T05:30:05.5+05:30","Children":null}}}}}}"#;

    fn request(method: &str, path: &str) -> Request {
        Request { method: method.to_owned(), path: path.into(), ..Request::default() }
    }

    fn after(snapshot: &str, requests: &[Request]) -> String {
        let entry = |request: &Request| {
            let request = [vec![0x08, 1], request.encode_to_vec()].concat().into();
            LogEntry { index: 1, term: 1, request, change: Bytes::new() }
        };
        read(snapshot.as_bytes(), &requests.iter().map(entry).collect::<Vec<_>>()).join(" ")
    }

    #[test]
    fn keys_of_clients_are_found_in_the_log_alone() {
        let requests =
            [request("PUT", "/0/version"), request("PUT", "/1/a"), request("POST", "/1/queue")];
        assert_eq!(after("", &requests), "/a /queue/*");
    }

    #[test]
    fn requests_that_etcd_has_rejected_change_nothing() {
        let requests = [
            Request { is_directory: true, ..request("DELETE", "/1/dir") },
            Request { is_recursive: true, ..request("DELETE", "/1") },
            Request { previous_value: "y".into(), ..request("DELETE", "/1/lock") },
            Request { must_exist: Some(true), ..request("PUT", "/1/missing") },
            request("PUT", "/1/empty"),
            Request { now_ns: 5_400_000_000, ..request("SYNC", "") },
        ];
        assert_eq!(after(SNAPSHOT, &requests), "/dir/a /lock");
    }

    #[test]
    fn deleted_and_expired_keys_are_gone() {
        let requests = [
            Request { is_recursive: true, ..request("DELETE", "/1/dir") },
            Request { is_directory: true, expiry_ns: 7, ..request("PUT", "/1/short") },
            request("PUT", "/1/short/a"),
            Request { now_ns: 5_500_000_000, ..request("SYNC", "") },
        ];
        assert_eq!(after(SNAPSHOT, &requests), "");
    }
}
