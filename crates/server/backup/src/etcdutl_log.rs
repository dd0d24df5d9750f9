//! The log lines by which scripts recognize that a command of etcdutl has succeeded. Under other names, the program omits them.

use std::io::Write as _;
use std::path::Path;

use telemetry::line;

/// The command with these words has succeeded.
pub(crate) fn succeeded(words: &[String]) {
    let program = std::env::args_os().next().unwrap_or_default();
    if Path::new(&program).file_name().is_none_or(|name| name != "etcdutl") {
        return;
    }
    for message in messages(words) {
        // An error means that the reader has closed the output.
        let _ = std::io::stderr()
            .write_all(line::now("info", "", message).to_console(false).as_bytes());
    }
}

fn messages(words: &[String]) -> &'static [&'static str] {
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let changes_nothing = |word: &&str| {
        let flag = word.strip_prefix('-').map(|flag| flag.trim_start_matches('-'));
        flag.is_some_and(|flag| ["h", "help", "dry-run", "dry-run=true"].contains(&flag))
    };
    match words[..] {
        _ if words.iter().any(changes_nothing) => &[],
        ["snapshot", "restore", ..] => &["added member", "restored snapshot"],
        ["defrag", ..] => &["finished defragmenting directory"],
        _ => &[],
    }
}

#[test]
fn only_commands_that_change_something_have_lines() {
    let of = |line: &str| messages(&line.split(' ').map(str::to_owned).collect::<Vec<_>>());
    assert_eq!(of("snapshot restore help"), ["added member", "restored snapshot"]);
    for line in ["snapshot restore a --dry-run", "defrag -h", "snapshot status a"] {
        assert!(of(line).is_empty(), "{line}");
    }
}
