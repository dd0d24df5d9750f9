//! A list of etcd's tests, such as `compat/conformance/tests.txt`.
//!
//! ```text
//! TestKVPut/NoTLS       pass                   a test or one of its subtests, and its result
//! TestMemberAdd         pass slowly            passes, but `make test-full` does not run it
//! TestSnapshotWithAuth  skipped                etcd itself skips it
//! TestGateway           never: needs a proxy   it is not started
//! TestMirror            [alone] pass           marks precede the result: see `Test`
//! TestAuthEnable        needs authentication   anything else is the reason for a failure
//! ```

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};

/// A line of the list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Test {
    /// The name as the tests print it, with `/` before the name of a subtest.
    pub name: String,
    pub expected: Expected,
    /// `[alone]`: it has fixed ports, or limits on time that other tests would break.
    pub(super) runs_alone: bool,
    /// `[etcdutl]`: it reads the files that etcd's own etcdutl has written.
    pub(super) needs_etcdutl_of_etcd: bool,
    /// `[default]`: it does what only the keyspace `default` allows, such as changing the members.
    pub(super) needs_default: bool,
}

/// The result in the list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Expected {
    Pass,
    /// It passes, but takes too long for `make test-full`.
    PassSlowly,
    /// etcd itself skips it.
    Skipped,
    /// It must not be started, not even with etcd.
    Never {
        reason: String,
    },
    Fail {
        reason: String,
    },
}

impl Expected {
    pub fn is_pass(&self) -> bool {
        matches!(self, Expected::Pass | Expected::PassSlowly)
    }
}

impl Test {
    /// The argument of `-test.run` for exactly this test: a regular expression for each part of the name.
    pub(super) fn pattern(&self) -> String {
        let is_special = |c: char| c.is_ascii_punctuation() && c != '_';
        let parts = self.name.split('/').map(|part| {
            let quoted =
                part.chars().map(|c| if is_special(c) { format!("\\{c}") } else { c.into() });
            format!("^{}$", quoted.collect::<String>())
        });
        parts.collect::<Vec<_>>().join("/")
    }

    /// Whether the output of a process that ran only this test reports it as passed. A test that was skipped has not
    /// passed.
    pub(super) fn has_passed(&self, output: &[String]) -> bool {
        let has = |name: &str, ends: &[char]| {
            let start = format!("--- PASS: {name}");
            let mut rests = output.iter().filter_map(|line| line.trim_start().strip_prefix(&start));
            rests.any(|rest| rest.starts_with(ends))
        };
        let whole = self.name.split('/').next().unwrap_or_default();
        // etcd gives some subtests names with `/`, so that this name may be the beginning of several others.
        has(whole, &[' ']) && has(&self.name, &[' ', '/'])
    }
}

/// Parses the list. The error names the line.
pub(super) fn parse(text: &str) -> Result<Vec<Test>> {
    let mut tests: Vec<Test> = Vec::new();
    for (index, line) in text.lines().enumerate() {
        if line.trim().is_empty() || line.starts_with('#') {
            continue;
        }
        let parts =
            line.split_once(' ').with_context(|| format!("line {}: no result", index + 1))?;
        let (name, result) = (parts.0.to_owned(), parts.1.trim());
        let is_known = tests.iter().any(|test| test.name == name);
        ensure!(!is_known, "line {}: {name} has another line", index + 1);
        let (runs_alone, result) = take_mark(result, "[alone]");
        let (needs_etcdutl_of_etcd, result) = take_mark(result, "[etcdutl]");
        let (needs_default, result) = take_mark(result, "[default]");
        ensure!(
            !result.is_empty() && !result.starts_with('['),
            "line {}: no result after the marks",
            index + 1
        );
        let expected = match result {
            "pass" => Expected::Pass,
            "pass slowly" => Expected::PassSlowly,
            "skipped" => Expected::Skipped,
            reason => match reason.strip_prefix("never:") {
                Some(reason) => Expected::Never { reason: reason.trim().to_owned() },
                None => Expected::Fail { reason: reason.to_owned() },
            },
        };
        tests.push(Test { name, expected, runs_alone, needs_etcdutl_of_etcd, needs_default });
    }
    Ok(tests)
}

fn take_mark<'a>(result: &'a str, mark: &str) -> (bool, &'a str) {
    result.strip_prefix(mark).map_or((false, result), |rest| (true, rest.trim_start()))
}

/// Compares the list with the names of all tests in the package, one per line.
pub(super) fn check(tests: &[Test], names: &str) -> Result<()> {
    let names: BTreeSet<&str> = names.lines().filter(|line| line.starts_with("Test")).collect();
    let listed = tests.iter().map(|test| test.name.split('/').next().unwrap_or_default());
    let listed: BTreeSet<&str> = listed.collect();
    let missing: Vec<_> = names.difference(&listed).collect();
    ensure!(missing.is_empty(), "the list has no line for {missing:?}");
    let stale: Vec<_> = listed.difference(&names).collect();
    ensure!(stale.is_empty(), "the list has a line for {stale:?}, which etcd does not have");
    Ok(())
}

#[test]
fn a_pattern_matches_only_its_test() {
    let test = parse("TestA/Keys=[a_b]/x pass").expect("valid").remove(0);
    assert_eq!(test.pattern(), r"^TestA$/^Keys\=\[a_b\]$/^x$");
}

#[test]
fn the_list_must_name_every_test_once() {
    let tests = parse("# a comment\n\nTestA/x  pass\nTestA/y  needs y\n").expect("valid");
    assert_eq!(tests[1].expected, Expected::Fail { reason: "needs y".to_owned() });
    check(&tests, "TestA\nPASS\n").expect("complete");
    assert!(check(&tests, "TestA\nTestB\n").is_err(), "TestB has no line");
    assert!(check(&tests, "TestB\n").is_err(), "there is no TestA");
    assert!(parse("TestA").is_err(), "no result");
    assert!(parse("TestA pass\nTestA pass").is_err(), "two results");
}

#[test]
fn marks_precede_the_result() {
    let tests = parse("TestA [alone] [etcdutl] pass\nTestB never: why").expect("valid");
    assert!(tests[0].runs_alone && tests[0].needs_etcdutl_of_etcd && tests[0].expected.is_pass());
    assert_eq!(tests[1].expected, Expected::Never { reason: "why".to_owned() });
    assert!(parse("TestA [lonely] pass").is_err(), "an unknown mark");
}

#[test]
fn the_test_that_needs_an_outside_address_is_never_started() {
    let tests = parse(include_str!("../../../../compat/conformance/e2e.txt")).expect("valid");
    let lines = tests.iter().filter(|test| test.name.starts_with("TestEtcdPeerLocalAddr"));
    let are_never: Vec<bool> =
        lines.map(|test| matches!(test.expected, Expected::Never { .. })).collect();
    assert_eq!(are_never, [true]);
}
