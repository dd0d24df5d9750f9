//! The help text, recorded in `config_help.txt`. `UPDATE_GOLDENFILES=1 cargo test -p metastore
//! config_help` rewrites it; review the difference as prose.

use metastore::cli::{Outcome, decide};

#[test]
fn the_help_text_is_the_recorded_one() {
    let words = ["metastore", "--help"];
    let Outcome::Print { stdout, stderr, code: 0 } = decide(words.map(Into::into), &[]) else {
        panic!("--help prints and exits with code 0");
    };
    let text = format!("{stderr}{stdout}");
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/in_process/config_help.txt");
    if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
        std::fs::write(path, &text).expect("rewrite the recorded help");
    }
    let recorded = std::fs::read_to_string(path).expect("the recorded help");
    for (ours, recorded) in text.lines().zip(recorded.lines()) {
        assert_eq!(ours, recorded);
    }
    assert_eq!(text.len(), recorded.len());
}
