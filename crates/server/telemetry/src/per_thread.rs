//! A value for each thread, which only that thread writes until somebody collects them all.

use parking_lot::{Mutex, MutexGuard};
use thread_local::ThreadLocal;

/// A thread that ends leaves its value to a later one.
#[derive(Debug, Default)]
pub(crate) struct PerThread<T: Send>(ThreadLocal<OwnCacheLine<T>>);

#[derive(Debug, Default)]
#[repr(align(128))]
struct OwnCacheLine<T>(Mutex<T>);

impl<T: Send + Default> PerThread<T> {
    pub(crate) const fn new() -> PerThread<T> {
        PerThread(ThreadLocal::new())
    }

    pub(crate) fn own(&self) -> MutexGuard<'_, T> {
        self.0.get_or_default().0.lock()
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = MutexGuard<'_, T>> {
        self.0.iter().map(|value| value.0.lock())
    }
}
