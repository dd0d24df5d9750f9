//! Runs tasks that are off the hot path.
//!
//! tokio compiles its code for tasks again for each type of future, closure and result. These
//! functions box all three, so that only this crate compiles that code. A task that is started for
//! each read or write should call tokio, which saves the allocation.

use std::any::Any;
use std::marker::PhantomData;
use std::pin::{Pin, pin};
use std::task::{Context, Poll};

use tokio::runtime::{Handle, Runtime};
use tokio::task::{JoinError, JoinHandle};

type AnyOutput = Box<dyn Any + Send>;

/// Waits for the result of a task. The task goes on if this is dropped.
pub struct Task<T> {
    handle: JoinHandle<AnyOutput>,
    output: PhantomData<fn() -> T>,
}

/// Like [`tokio::spawn`].
pub fn spawn<T: Send + 'static>(future: impl Future<Output = T> + Send + 'static) -> Task<T> {
    spawn_on(&Handle::current(), future)
}

/// Like [`Handle::spawn`].
pub fn spawn_on<T: Send + 'static>(
    runtime: &Handle,
    future: impl Future<Output = T> + Send + 'static,
) -> Task<T> {
    let future = Box::pin(async { Box::new(future.await) as AnyOutput });
    Task { handle: spawn_boxed(runtime, future), output: PhantomData }
}

/// Like [`tokio::task::spawn_blocking`].
pub fn spawn_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Task<T> {
    let work = Box::new(|| Box::new(work()) as AnyOutput);
    Task { handle: spawn_blocking_boxed(work), output: PhantomData }
}

/// Like [`Runtime::block_on`].
pub fn block_on<T>(runtime: &Runtime, future: impl Future<Output = T>) -> T {
    // A large future would otherwise be on the stack several times.
    let future = Box::pin(future);
    let mut output = None;

    block_on_dyn(runtime, pin!(async { output = Some(future.await) }));
    output.expect("the future has ended")
}

fn spawn_boxed(
    runtime: &Handle,
    future: Pin<Box<dyn Future<Output = AnyOutput> + Send>>,
) -> JoinHandle<AnyOutput> {
    runtime.spawn(future)
}

fn spawn_blocking_boxed(work: Box<dyn FnOnce() -> AnyOutput + Send>) -> JoinHandle<AnyOutput> {
    tokio::task::spawn_blocking(work)
}

fn block_on_dyn(runtime: &Runtime, future: Pin<&mut dyn Future<Output = ()>>) {
    runtime.block_on(future);
}

impl<T: 'static> Future for Task<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let polled = Pin::new(&mut self.handle).poll(context);
        polled.map_ok(|output| *output.downcast().expect("the task has returned this type"))
    }
}

#[test]
fn a_task_returns_its_result_or_its_panic() {
    let runtime = crate::runtime().build().expect("a runtime");
    let nested = async { spawn(spawn_blocking(|| 7_u8)).await.flatten() };
    assert_eq!(block_on(&runtime, nested).expect("no panic"), 7);

    let failing: Task<()> = spawn_on(runtime.handle(), async { panic!("made on purpose") });
    assert!(block_on(&runtime, failing).is_err_and(|error| error.is_panic()));
}
