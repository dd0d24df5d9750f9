//! Runs every target with its corpus and searches for a few seconds. A target with a known panic must fail.
//!
//! These tests compile our crates again, so only `make test-all` runs them.

use crate::fuzz::{Fuzzer, Mode};

/// The search after the inputs of the corpus.
const SEARCH_SECONDS: u32 = 3;
/// The known panic is found within a second, or later on a busy machine.
const PANIC_SECONDS: u32 = 60;

/// Whether a target has passed, and its output.
fn search(target: &str, seconds: u32) -> (bool, String) {
    let fuzzer = Fuzzer::build(&crate::root(), target).expect("the fuzz target can be built");
    let mode = Mode::SearchFromCorpus(seconds);
    let mut command = fuzzer.command(&mode).expect("the cache can be written");
    let output = command.output().expect("the fuzz target starts");
    (output.status.success(), String::from_utf8_lossy(&output.stderr).into_owned())
}

fn must_pass(target: &str) {
    let corpus = std::fs::read_dir(crate::root().join("fuzz/corpus").join(target));
    assert!(corpus.expect("the corpus exists").count() > 0, "the corpus of {target} is empty");
    let (passed, output) = search(target, SEARCH_SECONDS);
    let end = output.char_indices().rev().nth(6000).map_or(0, |(at, _)| at);
    assert!(passed, "{target} has failed:\n{}", &output[end..]);
    assert!(output.contains("DONE"), "{target} has not searched:\n{output}");
}

#[test]
#[ignore = "make test-all runs it: it compiles our crates again"]
fn no_log_makes_replay_panic() {
    must_pass("log");
}

#[test]
#[ignore = "make test-all runs it: it compiles our crates again"]
fn no_stream_makes_a_restore_panic() {
    must_pass("snapshot");
}

#[test]
#[ignore = "make test-all runs it: it compiles our crates again"]
fn no_batch_makes_apply_panic() {
    must_pass("commands");
}

#[test]
#[ignore = "make test-all runs it: it compiles our crates again"]
fn no_request_makes_the_server_panic() {
    must_pass("requests");
}

#[test]
#[ignore = "make test-all runs it: it compiles our crates again"]
fn no_frames_make_the_authority_rewriter_panic() {
    must_pass("authority");
}

#[test]
#[ignore = "make test-all runs it: it compiles our crates again"]
fn a_known_panic_is_found() {
    let (passed, output) = search("planted", PANIC_SECONDS);
    assert!(!passed && output.contains("the planted panic"), "it was not found:\n{output}");
}
