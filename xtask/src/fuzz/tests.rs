//! The arguments of the task.

mod sanitized;

use super::*;

#[test]
fn arguments_select_target_and_mode() {
    let parsed = |words: &[&str]| {
        let words: Vec<String> = words.iter().map(|word| (*word).to_owned()).collect();
        parse(&words).ok()
    };
    assert_eq!(parsed(&["log"]), Some(("log".to_owned(), Mode::Search(SECONDS))));
    assert_eq!(parsed(&["log", "--seconds", "5"]), Some(("log".to_owned(), Mode::Search(5))));
    let replay = Mode::Replay("crash".into());
    assert_eq!(parsed(&["log", "--input", "crash"]), Some(("log".to_owned(), replay)));
    assert_eq!(parsed(&["log", "--seconds", "soon"]), None);
    assert_eq!(parsed(&[]), None);
}
