//! Waits while a member rejects requests because of a rate limit or its load. It has not executed them.

use std::time::Duration;

use crate::store::{Refusal, Store};

/// The pauses double, and add up to about a minute.
const FIRST_PAUSE: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(1);
const PAUSES_MAX: u32 = 60;

/// The pauses of one request.
#[derive(Debug, Default)]
pub struct Backoff {
    pauses: u32,
}

impl Backoff {
    /// Returns the error, unless the request should be sent again.
    pub async fn pause<S: Store>(&mut self, error: S::Error) -> Result<(), S::Error> {
        if self.pauses == PAUSES_MAX || S::refusal(&error) != Some(Refusal::TooManyRequests) {
            return Err(error);
        }
        let pause = FIRST_PAUSE.saturating_mul(2_u32.saturating_pow(self.pauses));
        self.pauses += 1;
        tokio::time::sleep(pause.min(PAUSE_MAX)).await;
        Ok(())
    }
}

/// Sends a request until it is admitted.
pub async fn admitted<S: Store, T, F>(send: impl Fn() -> F) -> Result<T, S::Error>
where
    F: Future<Output = Result<T, S::Error>>,
{
    let mut backoff = Backoff::default();
    loop {
        let error = match send().await {
            Ok(response) => return Ok(response),
            Err(error) => error,
        };
        backoff.pause::<S>(error).await?;
    }
}
