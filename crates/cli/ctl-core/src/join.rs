//! Waits for many futures at once, like the functions of the same names in `futures_util`.
//!
//! Those are compiled again for each type of future. These box the futures and their outputs, so
//! that the callers share one copy.

use std::any::Any;

use futures_util::future::{self, BoxFuture};

type AnyOutput = Box<dyn Any + Send>;

/// Returns the outputs in the order of the futures.
pub fn join_all<'a, T: Send + 'static>(
    futures: impl IntoIterator<Item: Future<Output = T> + Send + 'a>,
) -> BoxFuture<'a, Vec<T>> {
    let mut boxed: Vec<BoxFuture<'a, AnyOutput>> = Vec::new();
    for future in futures {
        boxed.push(Box::pin(async { Box::new(future.await) as AnyOutput }));
    }

    Box::pin(async { downcast(future::join_all(boxed).await) })
}

/// [`join_all`] that ends with an error of a future, and drops the other futures.
pub fn try_join_all<'a, T: Send + 'static, E: Send + 'static>(
    futures: impl IntoIterator<Item: Future<Output = Result<T, E>> + Send + 'a>,
) -> BoxFuture<'a, Result<Vec<T>, E>> {
    let mut boxed: Vec<BoxFuture<'a, Result<AnyOutput, E>>> = Vec::new();
    for future in futures {
        boxed.push(Box::pin(async { Ok(Box::new(future.await?) as AnyOutput) }));
    }

    Box::pin(async { future::try_join_all(boxed).await.map(downcast) })
}

fn downcast<T: 'static>(outputs: Vec<AnyOutput>) -> Vec<T> {
    let mut values = Vec::with_capacity(outputs.len());
    for output in outputs {
        values.push(*output.downcast().expect("the future has returned this type"));
    }
    values
}

#[test]
fn outputs_keep_their_order_and_an_error_ends_the_wait() {
    use futures_util::FutureExt as _;

    assert_eq!(join_all([1, 2].map(future::ready)).now_or_never(), Some(vec![1, 2]));
    assert_eq!(try_join_all([1, 2].map(future::ok::<u8, u8>)).now_or_never(), Some(Ok(vec![1, 2])));

    let futures = [future::pending().boxed(), future::err::<u8, u8>(3).boxed()];
    assert_eq!(try_join_all(futures).now_or_never(), Some(Err(3)));
}
