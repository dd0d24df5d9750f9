//! A request that panics: its client gets an error, and what the member writes about it contains no secret. The log is that of the
//! process, so that this file holds one test.

#![allow(clippy::disallowed_methods, reason = "tests have threads of their own")]

use std::path::Path;

use api::limits::memory_budget::MemoryBudget;
use axum::Router;
use config::{Config, Program};
use frontend::listen::{Bound, Endpoint, Frontend, ListenSettings, Routes};
use http::HeaderMap;
use telemetry::flight::{FlightRecorder, Progress};
use telemetry::shutdown::Shutdown;

const SECRETS: [&str; 4] = ["canary-key", "canary-parameter", "canary-token", "canary-value"];

/// Has read the whole request, as the handlers of the member.
async fn defect(headers: HeaderMap, body: String) -> &'static str {
    assert!(headers.contains_key("authorization") && body.len() < 3, "a defect, made on purpose");
    "fine"
}

#[tokio::test]
async fn a_request_that_panics_leaves_no_secret_in_the_log_and_the_flight_record() {
    let folder = tempfile::tempdir().expect("a folder");
    let (log_file, flight) = (folder.path().join("log"), folder.path().join("flight"));
    let outputs = format!("--log-outputs={}", log_file.display());
    let config = Config::from_flags(&[&*outputs, "--log-level=debug"]).expect("good flags").config;
    let log = telemetry::start(&config.logging, Program::Metastore, &[]).expect("a log");
    let place = flight.clone();
    let recorder =
        FlightRecorder::start(move || place.clone(), 10, None, Progress::default).expect("started");

    let any = config::BindAddress::Tcp(([127, 0, 0, 1], 0).into());
    let bound = Bound::bind(&any, false).expect("a free port");
    let port = bound.port().expect("it has a port");
    let http = Router::new().route("/kv/{*key}", axum::routing::any(defect));
    let routes = Routes { grpc: None, http };
    let settings = ListenSettings {
        threads: 1,
        ..ListenSettings::new(&config, MemoryBudget::default().admission())
    };
    let shutdown = Shutdown::default();
    let endpoints = vec![Endpoint { bound, routes, tls: None, plain_routes: None, tenants: None }];
    let frontend = Frontend::start(endpoints, &shutdown, &settings).expect("started");
    let [key, parameter, token, value] = SECRETS;
    let (line, headers) =
        (format!("PUT /kv/{key}?lease={parameter}"), format!("Authorization: {token}\r\n"));
    let response = testkit::http1::try_send(port, &line, &headers, value).expect("a response");
    assert_eq!(response.status, 500, "{response:?}");
    let answer = response.head + &response.body;
    shutdown.draining.cancel();
    shutdown.closed.cancel();
    tokio::task::spawn_blocking(move || frontend.join()).await.expect("joined");
    // Both write what they still have.
    drop(recorder);
    drop(log);
    drop(std::panic::take_hook());

    let record = std::fs::read_dir(&flight).expect("a folder").next().expect("a record");
    let record = record.expect("a file").path();
    assert!(record.to_string_lossy().ends_with("-panic.txt"), "{}", record.display());
    let read = |path: &Path| std::fs::read_to_string(path).expect("a text");
    let (log, record) = (read(&log_file), read(&record));
    for line in ["panic: a defect, made on purpose", "a part of the member has panicked"] {
        assert!(log.contains(line), "{log}");
    }
    assert!(log.contains("/kv"), "the line names the route: {log}");
    for secret in SECRETS {
        assert!(
            ![&answer, &log, &record].iter().any(|text| text.contains(secret)),
            "{secret}: {log}"
        );
    }
}
