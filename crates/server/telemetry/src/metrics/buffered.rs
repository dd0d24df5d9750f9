//! Counters and histograms that every request changes. Each thread adds to a copy of its own, and
//! `flush` moves all copies into the series before anybody reads those. So they stay exact.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use prometheus::local::{LocalHistogram, LocalIntCounter};
use prometheus::{Histogram, IntCounter};

use crate::per_thread::PerThread;

/// The copies of a thread, by [`Buffered::index`].
type Copies<T> = PerThread<Vec<Option<Box<T>>>>;

static COUNTERS: Copies<LocalIntCounter> = PerThread::new();
static HISTOGRAMS: Copies<LocalHistogram> = PerThread::new();

#[derive(Debug)]
pub struct Buffered<M> {
    series: M,
    /// Chosen at its first use, because most series are never used.
    index: LazyLock<usize>,
}

pub(super) fn flush() {
    COUNTERS.all().for_each(|copies| copies.iter().flatten().for_each(|copy| copy.flush()));
    HISTOGRAMS.all().for_each(|copies| copies.iter().flatten().for_each(|copy| copy.flush()));
}

impl<M> From<M> for Buffered<M> {
    fn from(series: M) -> Buffered<M> {
        static USED: AtomicUsize = AtomicUsize::new(0);
        Buffered { series, index: LazyLock::new(|| USED.fetch_add(1, Ordering::Relaxed)) }
    }
}

impl<M> Buffered<M> {
    fn change<T: Send>(&self, copies: &Copies<T>, copy: fn(&M) -> T, change: impl FnOnce(&T)) {
        let index = *self.index;
        let mut copies = copies.own();
        if copies.len() <= index {
            copies.resize_with(index + 1, || None);
        }

        change(copies[index].get_or_insert_with(|| Box::new(copy(&self.series))));
    }
}

impl Buffered<IntCounter> {
    pub fn inc(&self) {
        self.inc_by(1);
    }

    pub fn inc_by(&self, count: u64) {
        self.change(&COUNTERS, IntCounter::local, |copy| copy.inc_by(count));
    }

    /// As of the last [`flush`].
    pub(super) fn flushed(&self) -> u64 {
        self.series.get()
    }
}

impl Buffered<Histogram> {
    pub(super) fn observe(&self, value: f64) {
        self.change(&HISTOGRAMS, Histogram::local, |copy| copy.observe(value));
    }
}

#[test]
fn nothing_is_lost_with_threads_that_end_and_flushes_in_between() {
    let counter = Buffered::from(IntCounter::new("a", "a").expect("a valid name"));
    std::thread::scope(|scope| {
        for _ in 0..8 {
            let count = || (0..1000).for_each(|_| counter.inc());
            thread_group::spawn_scoped("counting", scope, count).expect("a thread starts");
            flush();
        }
    });

    flush();
    assert_eq!(counter.flushed(), 8000);
}
