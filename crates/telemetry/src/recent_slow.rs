//! The last slow calls of the process, for the console.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::metrics::METRICS;
use crate::slow::SlowCall;
use crate::stages::StageTime;

const CALLS_MAX: usize = 100;

static CALLS: Mutex<VecDeque<RecentCall>> = Mutex::new(VecDeque::new());

#[derive(Clone, Debug)]
pub struct RecentCall {
    pub begun: Instant,
    pub answered: Duration,
    pub path: String,
    /// Its key or range, or empty.
    pub keys: String,
    pub stages: Vec<StageTime>,
    keyspace: Option<String>,
}

/// Keeps a gRPC call. A client chooses the length of any other path.
pub(crate) fn note(call: &SlowCall<'_>) {
    if !METRICS.is_call(call.path) {
        return;
    }
    let mut calls = CALLS.lock();
    calls.truncate(CALLS_MAX - 1);
    calls.push_front(RecentCall {
        begun: call.begun,
        answered: call.answered,
        path: call.path.to_owned(),
        keys: call.request_content.clone().unwrap_or_default(),
        stages: call.stages.clone(),
        keyspace: call.keyspace.map(str::to_owned),
    });
}

/// The calls in a keyspace, newest first. `None` is `default`.
pub fn of(keyspace: Option<&str>) -> Vec<RecentCall> {
    CALLS.lock().iter().filter(|call| call.keyspace.as_deref() == keyspace).cloned().collect()
}
