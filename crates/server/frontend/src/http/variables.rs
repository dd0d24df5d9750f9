//! `/debug/vars`: the command line, the limit on open files and the state of raft, under etcd's names.
//!
//! It has no `memstats`, which describe the heap of Go.

use axum::response::{IntoResponse, Response};
use config::flags;
use http::{HeaderValue, header};
use member::status::NodeStatus;
use serde_json::json;

use super::keyspace_api::DefaultApi;
use super::process;

const JSON_UTF8: HeaderValue = HeaderValue::from_static("application/json; charset=utf-8");

pub(super) async fn show(DefaultApi(api): DefaultApi) -> Response {
    // With users, only root may read the settings, and a member that starts may not know yet that it has users.
    let is_public = api.is_ready() && !api.is_secured();
    response(api.header().member_id, &api.node_status(), is_public)
}

pub(super) fn response(member: u64, node: &NodeStatus, is_public: bool) -> Response {
    let words = std::env::args_os().map(|word| word.to_string_lossy().into_owned());
    let words = words.take(if is_public { usize::MAX } else { 1 });

    let variables = json!({
        "cmdline": without_secrets(words),
        "file_descriptor_limit": process::files_max(),
        "raft.status": {
            "id": format!("{member:x}"),
            "term": node.term,
            "commit": node.committed,
            "lead": format!("{:x}", node.leader),
            "raftState": if node.leader == member  { "StateLeader" } else { "StateFollower" },
            "applied": node.applied,
        },
    });
    ([(header::CONTENT_TYPE, JSON_UTF8)], format!("{variables}\n")).into_response()
}

fn without_secrets(words: impl Iterator<Item = String>) -> Vec<String> {
    const HIDDEN: &str = "(a secret)";
    let is_secret = |word: &str| {
        word.starts_with('-')
            && flags::find(word.trim_start_matches('-')).is_some_and(flags::Flag::is_secret)
    };
    let mut follows_secret_flag = false;
    let shown = words.map(|word| match word.split_once('=') {
        _ if std::mem::take(&mut follows_secret_flag) => HIDDEN.to_owned(),
        Some((flag, _)) if is_secret(flag) => format!("{flag}={HIDDEN}"),
        _ => {
            follows_secret_flag = is_secret(&word);
            word
        }
    });
    shown.collect()
}

#[test]
fn secrets_are_left_out_of_the_command_line() {
    let line =
        "etcd --discovery-password=a=b -discovery-password c=d --name discovery-password --a=b";
    let shown = without_secrets(line.split(' ').map(str::to_owned)).join(" ");
    let expected = "etcd --discovery-password=(a secret) -discovery-password (a secret) --name discovery-password --a=b";
    assert_eq!(shown, expected);
}
