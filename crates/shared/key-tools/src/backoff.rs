//! Waits while a member rejects requests because of a rate limit or its load. It has not executed them.

use std::time::Duration;

use backon::{ExponentialBuilder, Retryable as _, RetryableWithContext as _};

use crate::store::{Refusal, Store};

/// The pauses double, and add up to about a minute.
const PAUSES: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(Duration::from_millis(20))
    .with_max_delay(Duration::from_secs(1))
    .with_max_times(60);

/// Sends a request until it is admitted.
pub async fn admitted<S: Store, T, F>(send: impl Fn() -> F) -> Result<T, S::Error>
where
    F: Future<Output = Result<T, S::Error>>,
{
    send.retry(PAUSES).when(is_rejected::<S>).await
}

/// The same for a request that changes its `sender`, such as that for the next page of a list.
pub async fn admitted_from<S: Store, C, T, F>(
    sender: C,
    send: impl FnMut(C) -> F,
) -> (C, Result<T, S::Error>)
where
    F: Future<Output = (C, Result<T, S::Error>)>,
{
    send.retry(PAUSES).context(sender).when(is_rejected::<S>).await
}

fn is_rejected<S: Store>(error: &S::Error) -> bool {
    S::refusal(error) == Some(Refusal::TooManyRequests)
}
