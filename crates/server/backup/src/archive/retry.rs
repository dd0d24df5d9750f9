//! Repeats the requests to S3 that fail, for `--backup-retry-timeout` from their first failure.
//!
//! The retries of the library are turned off. It counts their time from the start of a request,
//! so that it never repeats one that has timed out, and it gives up when a list breaks off.
//! All requests of a backup may be executed twice.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use http::{Method, StatusCode};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use tokio::time::{Instant, sleep};

use super::http::Connector;

/// A pause lasts up to as long as the failure has lasted, within these limits.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(4);

/// A failure is reported after this time. A person may be waiting, who has mistyped an address.
const WARNING_AFTER: Duration = Duration::from_secs(1);

/// The errors that S3 wants to have repeated, although their status says otherwise.
const TEMPORARY_CODES: [&str; 7] = [
    "InternalError",
    "SlowDown",
    "RequestTimeout",
    "OperationAborted",
    "IncompleteBody",
    "BadDigest",
    "XAmzContentSHA256Mismatch",
];

/// The pauses after consecutive failures.
pub(super) struct Backoff {
    first_failure: Instant,
    time_max: Duration,
}

impl Backoff {
    pub(super) fn begin(time_max: Duration) -> Backoff {
        Backoff { first_failure: Instant::now(), time_max }
    }

    /// Waits for the next attempt. Returns `false` if there is none.
    pub(super) async fn wait(&self) -> bool {
        let failing = self.first_failure.elapsed();
        let left = self.time_max.saturating_sub(failing);
        let pause = failing.clamp(PAUSE_MIN, PAUSE_MAX).mul_f64(0.5 + fastrand::f64() / 2.0);

        sleep(pause.min(left)).await;
        !left.is_zero()
    }
}

#[derive(Debug)]
pub(super) struct RetryConnector {
    pub(super) connector: Connector,
    pub(super) time_max: Duration,
    pub(super) warn: fn(&str),
}

#[derive(Debug)]
struct RetryService {
    client: HttpClient,
    time_max: Duration,
    warn: fn(&str),
    /// One warning stands for all requests, until the store responds again.
    has_warned: AtomicBool,
}

struct Attempt {
    response: HttpResponse,
    is_temporary_failure: bool,
}

impl HttpConnector for RetryConnector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(RetryService {
            client: self.connector.connect(options)?,
            time_max: self.time_max,
            warn: self.warn,
            has_warned: false.into(),
        }))
    }
}

#[async_trait::async_trait]
impl HttpService for RetryService {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let mut backoff = None;
        loop {
            let attempt = self.attempt(request.clone()).await;
            let cause = match &attempt {
                Ok(it) if it.is_temporary_failure => it.response.status().to_string(),
                Err(error) if error.kind() != HttpErrorKind::Unknown => config::chain(error),
                _ => {
                    self.has_warned.store(false, Ordering::Relaxed);
                    return attempt.map(|it| it.response);
                }
            };

            let backoff = backoff.get_or_insert_with(|| Backoff::begin(self.time_max));
            if !backoff.wait().await {
                return attempt.map(|it| it.response);
            }

            if backoff.first_failure.elapsed() > WARNING_AFTER
                && !self.has_warned.swap(true, Ordering::Relaxed)
            {
                let host = request.uri().host().unwrap_or_default();
                let time = humantime::format_duration(self.time_max);
                (self.warn)(&format!(
                    "requests to {host} fail, and are retried for {time}: {cause}"
                ));
            }
        }
    }
}

impl RetryService {
    /// Reads the whole response, unless it is an object, whose download resumes by itself.
    async fn attempt(&self, request: HttpRequest) -> Result<Attempt, HttpError> {
        let is_download = request.method() == Method::GET && request.uri().query().is_none();
        let response = self.client.execute(request).await?;
        let status = response.status();
        if is_download && status.is_success() {
            return Ok(Attempt { response, is_temporary_failure: false });
        }

        let (head, body) = response.into_parts();
        let body = body.bytes().await?;
        let is_temporary_failure = is_temporary(status, &String::from_utf8_lossy(&body));
        Ok(Attempt { response: HttpResponse::from_parts(head, body.into()), is_temporary_failure })
    }
}

fn is_temporary(status: StatusCode, body: &str) -> bool {
    match status {
        StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS => true,
        StatusCode::NOT_IMPLEMENTED => false,
        _ => {
            status.is_server_error()
                || TEMPORARY_CODES.iter().any(|code| body.contains(&format!("<Code>{code}<")))
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_last_attempt_is_at_the_end_of_the_stated_time() {
    let time_max = Duration::from_secs(60);
    let backoff = Backoff::begin(time_max);
    while backoff.wait().await {}

    assert_eq!(backoff.first_failure.elapsed().as_secs(), time_max.as_secs());
}
