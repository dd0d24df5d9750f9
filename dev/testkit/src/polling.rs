//! Waits for a condition that no event announces.

use std::time::{Duration, Instant};

use crate::PATIENCE;

/// The pause before a condition is checked again.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Waits until the condition holds.
pub async fn eventually(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !holds().await {
        assert!(Instant::now() < deadline, "never true: {what}");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
