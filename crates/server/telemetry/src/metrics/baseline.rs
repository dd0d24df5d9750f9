//! The metrics as they were about a minute ago. `explain` and the console subtract them, to tell recent errors from old ones.

use std::time::Duration;

use parking_lot::Mutex;
use prometheus::TextEncoder;
use thread_group::Local;

use super::{METRICS, last_hour};

/// The oldest sample is between 60 and 90 seconds old: long enough to type a command, and short enough to see a remedy work.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(30);
const SAMPLE_COUNT: usize = 3;
const _: () = assert!((last_hour::SAMPLES_MAX as u64 - 1) * SAMPLE_INTERVAL.as_secs() == 3600);

static BASELINE: Local<Baseline> = Local::new(Baseline::default);

/// The oldest sample is the first. A missing series is zero, so an empty sample stands for the start of the process.
#[derive(Default)]
struct Baseline(Mutex<[String; SAMPLE_COUNT]>);

/// Takes samples, also for [`last_hour`], until it is dropped.
pub async fn record() {
    // All counters begin at zero.
    last_hour::add(&[]);

    loop {
        tokio::time::sleep(SAMPLE_INTERVAL).await;
        let metrics = METRICS.gather();
        last_hour::add(&metrics);

        let metrics = TextEncoder::new().encode_to_string(&metrics);
        BASELINE.with(|it| it.add(&metrics.unwrap_or_default()));
    }
}

/// In the format of Prometheus.
pub fn text() -> String {
    BASELINE.with(Baseline::text)
}

impl Baseline {
    fn text(&self) -> String {
        self.0.lock()[0].clone()
    }

    fn add(&self, metrics: &str) {
        let lines = metrics.split_inclusive('\n');
        let sample: String =
            lines.filter(|line| !line.starts_with('#') && !line.ends_with(" 0\n")).collect();
        let mut samples = self.0.lock();
        samples[0] = sample;
        samples.rotate_left(1);
    }
}

#[test]
fn a_sample_becomes_the_baseline_after_two_more() {
    let baseline = Baseline::default();
    let texts = [10, 20, 30, 40].map(|count| {
        baseline.add(&format!("# TYPE a counter\na {count}\nb 0\n"));
        baseline.text()
    });
    assert_eq!(texts, ["", "", "a 10\n", "a 20\n"]);
}
