//! Keeps apart the threads of members that share a process.
//!
//! ```text
//! Group::start ─▶ thread ─┬─ spawn ───▶ thread ─ …           all see the same value of each `Local`
//!                         └─ runtime ─▶ blocking threads     `Group::end` returns when all have ended
//! ```
//!
//! The server starts its threads and runtimes here, and each inherits the group of its parent. A group stops nothing: each thread
//! has its own reason to end. The binary has one member and needs no group.
//!
//! [`task`] starts tasks on these runtimes.

#![allow(clippy::disallowed_methods, reason = "this crate starts the threads for the others")]

pub mod task;

use std::any::Any;
use std::cell::OnceCell;
use std::convert::Infallible;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, OnceLock};
use std::thread::{Builder, JoinHandle, Scope, ScopedJoinHandle};
use std::time::Duration;

/// The most statics of the type [`Local`]. With a fixed table, reading one takes no lock.
const LOCALS_MAX: usize = 32;

thread_local! {
    static CURRENT: OnceCell<Arc<Shared>> = const { OnceCell::new() };
}

/// The threads and runtimes of one run of a member.
#[derive(Debug)]
pub struct Group {
    is_ending: Arc<AtomicBool>,
    ended: mpsc::Receiver<Infallible>,
}

/// Whether anybody reads the files of a group after a crash of the machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Files {
    Durable,
    Temporary,
}

/// Each thread and each runtime of the group has a reference.
struct Shared {
    is_ending: Arc<AtomicBool>,
    files: Files,
    values: [OnceLock<Box<dyn Any + Send + Sync>>; LOCALS_MAX],
    /// This is the last field, so the values are dropped before the group has ended.
    _running: mpsc::Sender<Infallible>,
}

impl Group {
    /// Starts the first thread of a new group.
    ///
    /// # Errors
    /// The thread cannot be started.
    pub fn start<T: Send + 'static>(
        name: &str,
        files: Files,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> io::Result<(Group, JoinHandle<T>)> {
        let (running, ended) = mpsc::channel();
        let is_ending = Arc::default();
        let shared = Arc::new(Shared {
            is_ending: Arc::clone(&is_ending),
            files,
            values: Default::default(),
            _running: running,
        });
        let thread =
            Builder::new().name(name.to_owned()).spawn(within(Some(shared), Box::new(work)))?;
        Ok((Group { is_ending, ended }, thread))
    }

    /// Sets [`is_ending`]. Returns whether all threads have ended and all runtimes were dropped within `timeout`.
    pub fn end(&self, timeout: Duration) -> bool {
        self.is_ending.store(true, Ordering::Relaxed);
        self.ended.recv_timeout(timeout) == Err(RecvTimeoutError::Disconnected)
    }
}

/// A static that has one value for each group, and one for all other threads.
///
/// The value must own no runtime and no thread that waits for its drop, or the group would never end.
pub struct Local<T> {
    new: fn() -> T,
    outside: OnceLock<T>,
    index: OnceLock<usize>,
}

impl<T: Send + Sync + 'static> Local<T> {
    pub const fn new(new: fn() -> T) -> Local<T> {
        Local { new, outside: OnceLock::new(), index: OnceLock::new() }
    }

    pub fn with<R>(&'static self, read: impl FnOnce(&T) -> R) -> R {
        static COUNT: AtomicUsize = AtomicUsize::new(0);
        let Some(group) = current() else { return read(self.outside.get_or_init(self.new)) };
        let index = *self.index.get_or_init(|| COUNT.fetch_add(1, Ordering::Relaxed));
        let value = group.values[index].get_or_init(|| Box::new((self.new)()));
        read(value.downcast_ref().expect("each static has its own index"))
    }
}

/// Starts a thread in the current group.
///
/// # Errors
/// The thread cannot be started.
pub fn spawn<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<JoinHandle<T>> {
    Builder::new().name(name.to_owned()).spawn(within(current(), Box::new(work)))
}

/// The same for a thread that borrows.
///
/// # Errors
/// The thread cannot be started.
pub fn spawn_scoped<'scope, T: Send + 'scope>(
    name: &str,
    scope: &'scope Scope<'scope, '_>,
    work: impl FnOnce() -> T + Send + 'scope,
) -> io::Result<ScopedJoinHandle<'scope, T>> {
    Builder::new().name(name.to_owned()).spawn_scoped(scope, within(current(), Box::new(work)))
}

/// A builder of a runtime for one thread, whose blocking threads are in the current group.
pub fn runtime() -> tokio::runtime::Builder {
    let (mut builder, group) = (tokio::runtime::Builder::new_current_thread(), current());
    let (entered, left) = (tracing::Span::current(), tracing::Span::current());
    builder.on_thread_start(move || {
        enter(group.clone());
        entered.with_subscriber(|(span, log)| log.enter(span));
    });
    builder.on_thread_stop(move || {
        left.with_subscriber(|(span, log)| log.exit(span));
    });
    builder
}

/// Whether the run is over. A thread must then give up a wait that, in the binary, ends with the process.
pub fn is_ending() -> bool {
    current().is_some_and(|group| group.is_ending.load(Ordering::Relaxed))
}

/// Outside a group, files are always durable.
pub fn files() -> Files {
    current().map_or(Files::Durable, |group| group.files)
}

/// The thread also inherits the span, which names its member in a shared log.
///
/// `work` is boxed, so that the code which starts a thread is not compiled for each closure.
fn within<T>(
    group: Option<Arc<Shared>>,
    work: Box<dyn FnOnce() -> T + Send + '_>,
) -> impl FnOnce() -> T {
    let span = tracing::Span::current();
    move || {
        enter(group);
        span.in_scope(work)
    }
}

fn enter(group: Option<Arc<Shared>>) {
    if let Some(group) = group {
        assert!(CURRENT.with(|current| current.set(group)).is_ok(), "a thread has one group");
    }
}

fn current() -> Option<Arc<Shared>> {
    CURRENT.try_with(|current| current.get().cloned()).ok().flatten()
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicU32;

    use super::*;

    #[test]
    fn a_group_ends_with_its_last_detached_thread() {
        let (release, released) = mpsc::channel::<()>();
        let detach = move || drop(spawn("child", move || released.recv()));
        let (group, first) = Group::start("first", Files::Durable, detach).expect("a thread");
        first.join().expect("no panic");
        assert!(!group.end(Duration::from_millis(10)));
        drop(release);
        assert!(group.end(Duration::from_secs(60)));
    }

    #[test]
    fn all_kinds_of_threads_share_the_values_of_their_group_and_no_others() {
        static COUNT: Local<AtomicU32> = Local::new(AtomicU32::default);
        let count = || COUNT.with(|count| count.fetch_add(1, Ordering::Relaxed));
        let work = move || {
            spawn("plain", count).expect("a thread").join().expect("no panic");
            std::thread::scope(|scope| drop(spawn_scoped("scoped", scope, count)));
            let runtime = runtime().build().expect("a runtime");
            runtime.block_on(runtime.spawn_blocking(count)).expect("no panic");
            (count(), files())
        };
        for files in [Files::Temporary, Files::Durable] {
            let (_, first) = Group::start("first", files, work).expect("a thread");
            assert_eq!(first.join().expect("no panic"), (3, files));
        }
        assert_eq!(work(), (3, Files::Durable));
    }
}
