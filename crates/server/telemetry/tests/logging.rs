//! The log of a process: one for all, so that this file holds one test.

#![allow(clippy::disallowed_methods, reason = "tests have threads of their own")]

use config::{Config, LogLevel, Program};
use serde_json::Value;
use telemetry::TelemetryError;

#[test]
fn every_output_gets_every_line_and_panics_are_lines_too() {
    let directory = tempfile::tempdir().expect("a directory");
    let paths = ["a.log", "b.log", "large.log"].map(|name| directory.path().join(name));
    std::fs::write(&paths[0], "{\"msg\":\"earlier\"}\n").expect("a log of an earlier run");
    std::fs::write(&paths[2], "{}\n".repeat(400_000)).expect("more than a megabyte");
    let names = paths.each_ref().map(|path| path.display().to_string());
    let outputs = format!("--log-outputs={}", names.join(","));
    let rotation = "--log-rotation-config-json={\"maxsize\": 1}";
    let flags = [&*outputs, "--enable-v2", "--enable-log-rotation", rotation];
    let loaded = Config::from_flags(&flags).expect("good flags");

    let lost = format!("--log-outputs={}", directory.path().join("missing/a.log").display());
    let lost = Config::from_flags(&[&lost]).expect("good flags");
    let error =
        telemetry::start(&lost.config.logging, Program::Etcd, &[]).expect_err("no such place");
    assert!(matches!(error, TelemetryError::Open { .. }), "{error}");

    let log = telemetry::start(&loaded.config.logging, Program::Etcd, &loaded.notices);
    let log = log.expect("a log");
    telemetry::set_levels(&LogLevel::Error.into());
    tracing::info!(target: "server", "left out");
    telemetry::set_levels(&loaded.config.logging.levels);
    tracing::info!(target: "server", "ready to serve client requests");
    let panicked = std::thread::Builder::new().name("worker".into()).spawn(|| panic!("on purpose"));
    panicked.expect("a thread").join().expect_err("it panics");
    drop(log);
    tracing::error!(target: telemetry::FATAL, "the reason for the end");
    // The assertions below are for people again.
    drop(std::panic::take_hook());
    let again = telemetry::start(&loaded.config.logging, Program::Etcd, &[]);
    assert!(matches!(again, Err(TelemetryError::AlreadyStarted)));

    let expected = [
        ("warn", "setting has no effect"),
        ("info", "ready to serve client requests"),
        ("panic", "panic: on purpose"),
        ("fatal", "the reason for the end"),
    ];
    let logs = paths.map(|path| std::fs::read_to_string(path).expect("a log"));
    let after_earlier = logs[0].strip_prefix("{\"msg\":\"earlier\"}\n").expect("it is kept");
    for log in [after_earlier, &logs[1], &logs[2]] {
        let mut lines: Vec<Value> =
            log.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect();
        assert_eq!(lines.last().expect("a line")["msg"], "the reason for the end");
        // A panic may be written before lines that are older.
        lines.sort_by_key(|line| line["ts"].to_string());
        let text = |line: &Value, key| line[key].as_str().expect("text").to_owned();
        let seen = lines.iter().map(|line| (text(line, "level"), text(line, "msg")));
        let expected = expected.map(|(level, msg)| (level.to_owned(), msg.to_owned()));
        assert_eq!(seen.collect::<Vec<_>>(), expected);
        assert_eq!(lines[0]["flag"], "--enable-v2");
        assert_eq!(lines[2]["thread"], "worker");
        let place = lines[2]["place"].as_str().expect("a place");
        assert!(place.contains("logging.rs:"), "{place}");
    }
    let files = std::fs::read_dir(directory.path()).expect("a folder").count();
    assert_eq!(files, 4, "the large one was renamed");
}
