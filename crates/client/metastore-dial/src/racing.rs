//! Tries several ways to one goal, of which any may hang.

use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::time::timeout;

/// How long the first attempt runs alone. A member that restarts waits only half an election timeout for the others.
const FALLBACK_DELAY: Duration = Duration::from_millis(100);

/// Returns the first success. The other attempts start together when the first one has failed or has taken 100 ms.
///
/// # Errors
/// Those of all attempts, in the order in which they have failed.
pub async fn race<T, E>(attempts: Vec<impl Future<Output = Result<T, E>>>) -> Result<T, Vec<E>> {
    let (mut waiting, mut errors) = (attempts.into_iter(), Vec::new());
    let mut running: FuturesUnordered<_> = waiting.next().into_iter().collect();
    match timeout(FALLBACK_DELAY, running.next()).await {
        Ok(Some(Ok(value))) => return Ok(value),
        Ok(Some(Err(error))) => errors.push(error),
        Ok(None) | Err(_) => {}
    }
    running.extend(waiting);
    while let Some(result) = running.next().await {
        match result {
            Ok(value) => return Ok(value),
            Err(error) => errors.push(error),
        }
    }
    Err(errors)
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_first_attempt_delays_the_others_only_briefly() {
        const HOUR_MS: u64 = 3_600_000;
        for (attempts, expected, expected_ms) in [
            (vec![(50, Ok(0)), (1, Ok(1))], Ok(0), 50),
            (vec![(150, Ok(0)), (90, Ok(1))], Ok(0), 150),
            (vec![(5, Err(0)), (1, Ok(1))], Ok(1), 6),
            (vec![(HOUR_MS, Err(0)), (HOUR_MS, Err(1)), (1, Err(2)), (5, Ok(3))], Ok(3), 105),
            (vec![(200, Err(0)), (1, Err(1))], Err(vec![1, 0]), 200),
            (vec![], Err(vec![]), 0),
        ] {
            let attempt = |(duration_ms, result): (u64, Result<u8, u8>)| async move {
                sleep(Duration::from_millis(duration_ms)).await;
                result
            };
            let begun = Instant::now();
            assert_eq!(race(attempts.into_iter().map(attempt).collect()).await, expected);
            assert_eq!(begun.elapsed().as_millis(), expected_ms);
        }
    }
}
