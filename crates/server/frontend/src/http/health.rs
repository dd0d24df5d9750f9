//! Health checks: `/health` for monitoring, `/livez` and `/readyz` for kubelets and load balancers.
//!
//! | check | fails if | part of |
//! |---|---|---|
//! | `repair` | the member waits for a repair; etcd lacks this check, so it is listed only then | `/readyz` |
//! | `data_corruption` | a CORRUPT alarm is active | `/readyz` |
//! | `serializable_read` | the member cannot read its own state | both |
//! | `linearizable_read` | a read cannot be confirmed by the cluster in time | `/readyz` |
//! | `non_learner` | the member has no vote | `/readyz` |
//!
//! `/health` is older: it fails with any alarm, without a leader, without memory, or if a read fails. So a member that
//! refuses writes because its quota is used up fails `/health`, but not the others.

use std::fmt::Write;
use std::sync::Arc;

use api::{ClusterApi, EtcdError, KeyspaceApi};
use axum::Router;
use axum::extract::RawQuery;
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use http::header::CONTENT_TYPE;
use state::outcome::{AlarmMember, AlarmType};
use telemetry::metrics::METRICS;

use super::keyspace_api::RoutedApi;
use super::{TEXT, error, get};

/// One check of `/livez` or `/readyz`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Check {
    Repair,
    DataCorruption,
    SerializableRead,
    LinearizableRead,
    NonLearner,
}

const LIVE: [Check; 1] = [Check::SerializableRead];
const READY: [Check; 5] = [
    Check::Repair,
    Check::DataCorruption,
    Check::SerializableRead,
    Check::LinearizableRead,
    Check::NonLearner,
];

pub(super) fn routes() -> Router<Arc<ClusterApi>> {
    let mut router = Router::new().route("/health", get(health));
    for (probe, checks) in [("livez", &LIVE[..]), ("readyz", &READY[..])] {
        router = router.route(
            &format!("/{probe}"),
            get(move |RoutedApi(api): RoutedApi, RawQuery(query): RawQuery| async move {
                let query = Query(query.unwrap_or_default());
                let excluded = query.values("exclude");
                let wanted = checks
                    .iter()
                    .copied()
                    .filter(|check| !excluded.iter().any(|name| name == check.name()));
                report(&api, probe, &wanted.collect::<Vec<_>>(), query.has("verbose")).await
            }),
        );
        for check in checks {
            let path = format!("/{probe}/{}", check.name());
            router = router.route(
                &path,
                get(move |RoutedApi(api): RoutedApi, RawQuery(query): RawQuery| async move {
                    let verbose = Query(query.unwrap_or_default()).has("verbose");
                    report(&api, probe, &[*check], verbose).await
                }),
            );
        }
    }
    router
}

/// The query string of a request.
pub(super) struct Query(pub(super) String);

impl Query {
    pub(super) fn values(&self, name: &str) -> Vec<String> {
        let pairs = url::form_urlencoded::parse(self.0.as_bytes());
        pairs.filter(|(key, _)| key == name).map(|(_, value)| value.into_owned()).collect()
    }

    pub(super) fn is_serializable(&self) -> bool {
        self.values("serializable").first().is_some_and(|value| value == "true")
    }

    fn has(&self, name: &str) -> bool {
        !self.values(name).is_empty()
    }
}

async fn report(api: &KeyspaceApi, probe: &str, checks: &[Check], verbose: bool) -> Response {
    let mut lines = String::new();
    let mut healthy = true;
    for check in checks {
        let result = check.run(api, probe).await;
        if *check != Check::Repair {
            METRICS.probes.checked(probe, check.name(), result.is_ok());
        }
        let line = match result {
            Ok(()) if *check == Check::Repair => continue,
            Ok(()) => writeln!(lines, "[+]{} ok", check.name()),
            Err(reason) => {
                healthy = false;
                writeln!(lines, "[-]{} failed: {reason}", check.name())
            }
        };
        line.expect("a String takes all");
    }
    match (healthy, verbose) {
        (false, _) => error(StatusCode::SERVICE_UNAVAILABLE, lines),
        (true, false) => error(StatusCode::OK, "ok\n"),
        (true, true) => error(StatusCode::OK, lines + "ok\n"),
    }
}

impl Check {
    fn name(self) -> &'static str {
        match self {
            Check::Repair => "repair",
            Check::DataCorruption => "data_corruption",
            Check::SerializableRead => "serializable_read",
            Check::LinearizableRead => "linearizable_read",
            Check::NonLearner => "non_learner",
        }
    }

    async fn run(self, api: &KeyspaceApi, probe: &str) -> Result<(), String> {
        let result = match self {
            Check::Repair => return api.repair_wait().map_or(Ok(()), Err),
            Check::DataCorruption => {
                let is_corrupt = |alarm: &AlarmMember| alarm.alarm == AlarmType::CORRUPT;
                let found = api.active_alarms().iter().any(is_corrupt) || api.has_wrong_data();
                if found { Err("alarm activated: CORRUPT") } else { Ok(()) }
            }
            Check::SerializableRead if probe == "livez" => {
                check_alive(api).await.map_err(EtcdError::text)
            }
            Check::SerializableRead => api.check_read(true).await.map_err(EtcdError::text),
            Check::LinearizableRead => api.check_read(false).await.map_err(EtcdError::text),
            Check::NonLearner if api.is_learner() => Err("not supported for learner"),
            Check::NonLearner => Ok(()),
        };
        result.map_err(str::to_owned)
    }
}

/// A member that installs a snapshot cannot read, but a restart would only begin the installation again.
async fn check_alive(api: &KeyspaceApi) -> Result<(), EtcdError> {
    match api.check_read(true).await {
        Err(EtcdError::Installing) => Ok(()),
        read => read,
    }
}

async fn health(RoutedApi(api): RoutedApi, RawQuery(query): RawQuery) -> Response {
    let query = Query(query.unwrap_or_default());
    let serializable = query.is_serializable();
    let reason = unhealthy_reason(&api, &query.values("exclude"), serializable).await;
    let counter =
        if reason.is_none() { &METRICS.probes.healthy } else { &METRICS.probes.unhealthy };
    counter.inc();
    health_response(reason)
}

/// The response of `/health`, with the reason if the member is unhealthy.
pub(super) fn health_response(reason: Option<String>) -> Response {
    match reason {
        None => ([(CONTENT_TYPE, TEXT)], r#"{"health":"true","reason":""}"#).into_response(),
        Some(reason) => {
            let body = serde_json::json!({ "health": "false", "reason": reason });
            error(StatusCode::SERVICE_UNAVAILABLE, format!("{body}\n"))
        }
    }
}

/// Why the member is unhealthy: the first reason found.
async fn unhealthy_reason(
    api: &KeyspaceApi,
    excluded: &[String],
    serializable: bool,
) -> Option<String> {
    for alarm in api.active_alarms() {
        let name = match alarm.alarm {
            AlarmType::NO_SPACE => "NOSPACE",
            AlarmType::CORRUPT => "CORRUPT",
            AlarmType::FOLLOWING => "FOLLOWING",
            _ => "UNKNOWN",
        };
        if !excluded.iter().any(|excluded| excluded == name) {
            return Some(format!("ALARM {name}"));
        }
    }
    if api.lacks_memory() && !excluded.iter().any(|excluded| excluded == "NOSPACE") {
        return Some("NO MEMORY".to_owned());
    }
    // Liveness probes ask with `serializable`, and a restart would not help.
    if !serializable && let Some(wait) = api.repair_wait() {
        return Some(format!("REPAIR: {wait}"));
    }
    if !serializable && !api.has_leader() {
        return Some("RAFT NO LEADER".to_owned());
    }
    // A standby that differs raises no alarm.
    if api.has_wrong_data() && !excluded.iter().any(|excluded| excluded == "CORRUPT") {
        return Some("ALARM CORRUPT".to_owned());
    }
    let read = if serializable { check_alive(api).await } else { api.check_read(false).await };
    read.err().map(|error| format!("RANGE ERROR:{}", error.text()))
}
