//! Declares metrics as a table, so that field, name and help text of each stand in one place.

use prometheus::core::Collector;
use prometheus::{
    Histogram, HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Opts,
    Registry, exponential_buckets,
};

use super::buffered::Buffered;

/// A struct and its function `new`. After the `=` of each field stands a method of [`Builder`] with its arguments.
macro_rules! metrics {
    ($(#[$doc:meta])* pub struct $name:ident {
        $($(#[$field_doc:meta])* $visibility:vis $field:ident: $kind:ty = $method:ident $arguments:tt,)*
    }) => {
        $(#[$doc])*
        pub struct $name {
            $($(#[$field_doc])* $visibility $field: $kind,)*
        }

        impl $name {
            pub(crate) fn new(new: &Builder) -> $name {
                $name { $($field: new.$method $arguments,)* }
            }
        }
    };
}
pub(super) use metrics;

/// Adds metrics to a registry. A name that is used twice is a defect.
pub(crate) struct Builder(pub(super) Registry);

/// The end of the first bucket, and the number of buckets. Each ends at twice the value of the one before.
#[derive(Clone, Copy)]
pub(super) struct Buckets {
    pub(super) first: f64,
    pub(super) count: usize,
}

/// From a millisecond to eight seconds: etcd's buckets for a disk.
pub(super) const DISK_SECONDS: Buckets = Buckets { first: 0.001, count: 14 };

impl Builder {
    pub(super) fn counter(&self, name: &str, help: &str) -> IntCounter {
        self.add(IntCounter::new(name, help))
    }

    pub(super) fn buffered_counter(&self, name: &str, help: &str) -> Buffered<IntCounter> {
        self.counter(name, help).into()
    }

    pub(super) fn counters(&self, name: &str, labels: &[&str], help: &str) -> IntCounterVec {
        self.add(IntCounterVec::new(Opts::new(name, help), labels))
    }

    pub(super) fn gauge(&self, name: &str, help: &str) -> IntGauge {
        self.add(IntGauge::new(name, help))
    }

    pub(super) fn gauges(&self, name: &str, labels: &[&str], help: &str) -> IntGaugeVec {
        self.add(IntGaugeVec::new(Opts::new(name, help), labels))
    }

    pub(super) fn histogram(&self, name: &str, buckets: Buckets, help: &str) -> Histogram {
        self.histograms(name, &[], buckets, help).with_label_values::<&str>(&[])
    }

    pub(super) fn histograms(
        &self,
        name: &str,
        labels: &[&str],
        buckets: Buckets,
        help: &str,
    ) -> HistogramVec {
        let ends = exponential_buckets(buckets.first, 2.0, buckets.count).expect("a valid series");
        self.add(HistogramVec::new(HistogramOpts::new(name, help).buckets(ends), labels))
    }

    /// A field that a function builds, such as another table.
    pub(super) fn with<T>(&self, build: impl FnOnce(&Builder) -> T) -> T {
        build(self)
    }

    pub(super) fn add<C: Collector + Clone + 'static>(&self, metric: prometheus::Result<C>) -> C {
        let metric = metric.expect("names and labels are valid");
        self.0.register(Box::new(metric.clone())).expect("each name is used once");
        metric
    }
}
