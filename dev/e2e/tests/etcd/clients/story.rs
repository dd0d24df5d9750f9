//! Client programs in other languages than Go. Each must print the lines of `compat/clients/story.txt`
//! against etcd and against MetaStore with each engine, and against one of three members.
//!
//! Each uses its client library as an application does: keys, transactions, a watch that continues after
//! a kill and a restart without lost or repeated events, a lease that is renewed and one that expires.
//! `compat/clients/build` builds them.

use std::process::Command;
use std::sync::Arc;

use compat::process::Server;
use e2e::binaries::{self};
use testkit::ports::PortBlock;
use testkit::programs::{self, checkout};

use crate::clients::{DuringRestarts, difference, play, play_with};

fn run_story(language: &str) {
    let Some(binaries) = binaries::find() else { return };
    let Some(program) = programs::built("compat/clients/build", &[language]) else { return };
    let story = std::fs::read_to_string(checkout().join("compat/clients/story.txt"))
        .expect("the story is part of the checkout");
    let story: Vec<String> = story.lines().map(str::to_owned).collect();
    let ours = binaries.engines().map(|flags| (&binaries.subject, flags));
    let command = |member: &Server| {
        let mut command = Command::new(&program);
        command.arg(member.address.to_string());
        command
    };
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let ports = Arc::new(PortBlock::reserve());
            let mut members =
                Server::start_cluster(&binaries.subject, &[], &ports).expect("they start");
            let lines =
                play_with(&mut members[0], &binaries.subject, DuringRestarts::IsPaused, command);
            assert_eq!(difference(&story, &lines), None, "{language} against three members");
        });
        for (server, flags) in std::iter::once((&binaries.etcd, &[][..])).chain(ours) {
            let story = &story;
            scope.spawn(move || {
                let lines = play(server, flags, command);
                if let Some(difference) = difference(story, &lines) {
                    panic!("{language} against {} {flags:?}:\n{difference}", server.display());
                }
            });
        }
    });
}

#[test]
fn the_rust_client_prints_the_story() {
    run_story("rust");
}

#[test]
fn the_python_client_prints_the_story() {
    run_story("python");
}

#[test]
fn the_node_client_prints_the_story() {
    run_story("node");
}

#[test]
fn the_java_client_prints_the_story() {
    run_story("java");
}

#[test]
fn every_language_has_a_test() {
    let folder = checkout().join("compat/clients");
    let entries = std::fs::read_dir(folder).expect("the folder of the client programs");
    let mut languages: Vec<String> = entries
        .map(|entry| entry.expect("a program"))
        .filter(|entry| entry.path().is_dir())
        .map(|entry| entry.file_name().into_string().expect("a name"))
        .collect();
    languages.sort();
    assert_eq!(languages, ["java", "node", "python", "rust"]);
}
