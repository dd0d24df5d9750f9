//! Waits for a condition.

use std::sync::LazyLock;
use std::time::{Duration, Instant};

use testkit::PATIENCE;
use tokio::runtime::Runtime;
use tokio::time::{MissedTickBehavior, interval, timeout};

/// How often a test looks whether something has happened.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Runs the connections of all questions. They are kept, because closed ones fill the table of sockets, which [`Network`]
/// reads.
static CONNECTIONS: LazyLock<Runtime> = LazyLock::new(|| {
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
    runtime.expect("build a runtime")
});

/// Repeats a question until it has an answer.
pub fn until<T>(what: &str, mut ask: impl AsyncFnMut() -> Option<T>) -> T {
    CONNECTIONS.block_on(async {
        let deadline = Instant::now() + PATIENCE;
        let mut pause = interval(POLL_INTERVAL);
        pause.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            // A call to a member that never becomes ready does not end by itself.
            if let Ok(Some(answer)) = timeout(PATIENCE, ask()).await {
                return answer;
            }
            assert!(Instant::now() < deadline, "{what}: not within {PATIENCE:?}");
            pause.tick().await;
        }
    })
}
