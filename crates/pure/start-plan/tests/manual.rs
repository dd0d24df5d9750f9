//! The messages that an operator looks up in the manual.

use replication::repair::Wait;
use start_plan::Reason;

#[test]
fn the_manual_quotes_the_messages_that_name_no_remedy() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/repair.md");
    let page = std::fs::read_to_string(path).expect("the manual");
    let quotes: Vec<&str> = page
        .lines()
        .filter_map(|line| line.strip_prefix("| `")?.split_once("` |"))
        .map(|(quote, _remedy)| quote)
        .collect();

    let waits =
        [Wait::CatchUp, Wait::Admission, Wait::OtherRepair, Wait::OldDirectory, Wait::PeerUrl];
    let reasons = [Reason::NoQuorum, Reason::NoResponse, Reason::Etcd, Reason::Removed];
    let messages = waits.iter().map(Wait::to_string).chain(reasons.iter().map(Reason::to_string));

    for message in messages {
        assert!(quotes.iter().any(|quote| message.contains(quote)), "no row has: {message}");
    }
}
