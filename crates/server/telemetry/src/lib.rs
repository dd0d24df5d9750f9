//! What a member tells about itself: the log, [`metrics`], [`traces`], warnings about [`slow`] requests and the [`flight`] record.
//! [`supervised`] reports panics, and decides what follows them.
//!
//! Code logs with `tracing`'s macros, and this file decides what becomes of an event:
//!
//! ```text
//!   event ─▶ filter by --log-level ─▶ format ─▶ queue ─▶ output      for each of --log-outputs
//!
//!   json     {"level":"info","ts":"2026-11-21T10:45:39.094330Z","caller":"metastore/run.rs:71",
//!             "msg":"ready to serve client requests","address":"127.0.0.1:2379"}
//!   console  2026-11-21T10:45:39.094Z  INFO ready to serve client requests address=127.0.0.1:2379
//! ```
//!
//! Times are UTC. Keys and order of the JSON form are etcd's, so that what reads etcd's logs reads
//! ours. `tracing` has no level above ERROR: an event with the target [`FATAL`] or [`PANIC`] is of
//! that level. Other crates' events are logged from WARN on: HTTP/2 libraries log every frame.
//!
//! An error is logged where it is handled, with its causes, as the field `error`:
//! `warn!(error = &failure as &dyn std::error::Error, "cannot do this")`.
//!
//! Each output is a layer with a filter of its own, so that a layer for traces can be added beside
//! them. [`set_levels`] replaces the filters while the process runs.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests have threads of their own"))]

pub mod allocations;
pub mod cpu_profile;
pub mod flight;
mod format;
pub mod line;
mod low_priority;
pub mod metrics;
mod output;
mod per_thread;
pub mod prefixes;
pub mod recent_slow;
mod repeats;
pub mod rotation;
pub mod shutdown;
pub mod slow;
pub mod stacks;
pub mod stages;
pub mod supervised;
mod targets;
pub mod trace_context;
pub mod traces;
pub mod upkeep;

use std::backtrace::Backtrace;
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use config::{LogFormat, LogLevels, Logging, Notice, Program};
use parking_lot::Mutex;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::{Layer, Registry, reload};

use format::EventFormat;
use metrics::METRICS;
use output::{Output, RunningOutput};
use targets::{TargetFilter, filter};

/// The target of an event after which the member stops.
pub const FATAL: &str = "fatal";
/// The target of an event that tells of a panic.
pub const PANIC: &str = "panic";

/// Why there is no log.
#[derive(Debug, thiserror::Error)]
pub enum TelemetryError {
    /// An output cannot be opened.
    #[error("open log file {path}")]
    Open { path: PathBuf, source: std::io::Error },
    /// There is one already.
    #[error("the process has a log already")]
    AlreadyStarted,
    #[error("start the thread that counts repeated lines")]
    Thread(#[source] io::Error),
}

/// The filters of the outputs, once there is a log.
static FILTERS: OnceLock<Vec<reload::Handle<TargetFilter, Registry>>> = OnceLock::new();

/// The log of the process. Dropping it writes the lines that still wait; after that, only events of
/// [`FATAL`] and [`PANIC`] are written.
#[derive(Debug)]
pub struct Log {
    _outputs: Vec<RunningOutput>,
}

/// Starts the log of the process, sends panics to it, and logs what the configuration had to say.
pub fn start(
    logging: &Logging,
    program: Program,
    notices: &[Notice],
) -> Result<Log, TelemetryError> {
    let format = logging.format.unwrap_or(match program {
        Program::Etcd => LogFormat::Json,
        Program::Metastore => LogFormat::Console,
    });
    let outputs = logging.outputs.iter();
    let outputs = outputs.map(|output| Output::open(output, format, logging.rotation));
    let opened: Vec<Output> = outputs.collect::<Result<_, _>>()?;
    let (mut layers, mut filters, mut outputs) = (Vec::new(), Vec::new(), Vec::new());
    for output in opened {
        let (layer, output) = output.start();
        let (levels, handle) = reload::Layer::new(filter(&logging.levels));
        layers.push(layer.with_filter(levels));
        filters.push(handle);
        outputs.push(output);
    }
    tracing::subscriber::set_global_default(tracing_subscriber::registry().with(layers))
        .map_err(|_| TelemetryError::AlreadyStarted)?;
    FILTERS.set(filters).map_err(|_| TelemetryError::AlreadyStarted)?;
    let repeats = outputs.iter().map(|output| output.repeats.clone()).collect();
    output::watch_repeats(repeats).map_err(TelemetryError::Thread)?;
    std::panic::set_hook(Box::new(|panic| {
        // First, because the backtrace can take long on a busy machine.
        METRICS.panics.inc();
        let message = panic.payload_as_str().unwrap_or("no message");
        let place = panic.location().map(ToString::to_string);
        tracing::error!(
            target: PANIC,
            place,
            thread = std::thread::current().name(),
            backtrace = %Backtrace::force_capture(),
            "panic: {message}"
        );
        flight::write(flight::Reason::Panic);
    }));
    for notice in notices {
        notice.log();
    }
    Ok(Log { _outputs: outputs })
}

/// From now on the log contains the events of these levels. Without a log, nothing happens.
pub fn set_levels(levels: &LogLevels) {
    for output in FILTERS.get().into_iter().flatten() {
        // An error means that the log has ended.
        let _ = output.reload(filter(levels));
    }
}

/// The warnings among the events of `events`, as lines for people without their times. They do not go to the log.
pub fn warnings(events: impl FnOnce()) -> String {
    let lines = Lines::default();
    let writer = lines.clone();
    let layer = tracing_subscriber::fmt::layer()
        .event_format(EventFormat(LogFormat::Console))
        .with_ansi(false)
        .with_writer(move || writer.clone())
        .with_filter(LevelFilter::WARN);
    tracing::subscriber::with_default(tracing_subscriber::registry().with(layer), events);
    let text = lines.0.lock();
    let text = String::from_utf8_lossy(&text);
    let without_time =
        |line: &str| line.split_once("Z ").map(|(_, rest)| format!("{}\n", rest.trim_start()));
    text.lines().filter_map(without_time).collect()
}

/// Collects lines in memory. Clones share them.
#[derive(Clone, Default)]
struct Lines(Arc<Mutex<Vec<u8>>>);

impl Write for Lines {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::sync::mpsc;

    use config::LogLevel;
    use serde_json::Value;
    use tracing_subscriber::Layer;
    use tracing_subscriber::fmt::writer::BoxMakeWriter;
    use tracing_subscriber::layer::SubscriberExt;

    use super::output::Output;
    use super::{FATAL, Lines, LogFormat, LogLevels, PANIC, filter};
    use crate::output::LOG_QUEUE_LINES;

    impl Lines {
        fn lines(&self) -> Vec<String> {
            let bytes = self.0.lock().clone();
            String::from_utf8(bytes).expect("text").lines().map(str::to_owned).collect()
        }
    }

    /// Logs what `events` does; `queued` is the output as its thread sees it.
    fn log_to(
        queued: impl Write + Send + 'static,
        direct: &Lines,
        level: impl Into<LogLevels>,
        format: LogFormat,
        events: impl FnOnce(),
    ) {
        let direct = direct.clone();
        let direct = BoxMakeWriter::new(move || direct.clone());
        let output = Output { queued: Box::new(queued), direct, format, colours: false };
        let (layer, guard) = output.start();
        let subscriber =
            tracing_subscriber::registry().with(layer.with_filter(filter(&level.into())));
        tracing::subscriber::with_default(subscriber, events);
        drop(guard);
    }

    fn logged(
        level: impl Into<LogLevels>,
        format: LogFormat,
        events: impl FnOnce(),
    ) -> Vec<String> {
        let memory = Lines::default();
        log_to(memory.clone(), &memory, level, format, events);
        memory.lines()
    }

    /// An output that takes nothing until it is told to.
    struct Blocked {
        begin: mpsc::Receiver<()>,
        memory: Lines,
    }

    impl Write for Blocked {
        fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
            // Disconnected means that it may write from now on.
            let _ = self.begin.recv();
            self.memory.write(bytes)
        }
        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn a_blocked_output_delays_nobody_and_the_log_tells_how_many_lines_are_missing() {
        let (unblock, begin) = mpsc::channel();
        let (memory, direct) = (Lines::default(), Lines::default());
        let blocked = Blocked { begin, memory: memory.clone() };
        let count = LOG_QUEUE_LINES + 100;
        log_to(blocked, &direct, LogLevel::Info, LogFormat::Json, || {
            for number in 0..count {
                tracing::info!(number, "many");
            }
            tracing::error!(target: FATAL, "the reason");
            // It is written though nothing else is.
            assert_eq!(direct.lines().len(), 1);
            assert_eq!(memory.lines().len(), 0);
            drop(unblock);
        });
        let lines = memory.lines();
        let (report, written) = lines.split_last().expect("lines");
        let report: Value = serde_json::from_str(report).expect("JSON");
        assert_eq!(report["msg"], "log lines were dropped");
        assert_eq!(report["count"], (count - written.len()).to_string());
        assert!(written.len() >= LOG_QUEUE_LINES, "{} lines", written.len());
    }

    #[derive(Debug, thiserror::Error)]
    #[error("open the log")]
    struct Outer(#[source] std::num::ParseIntError);

    #[test]
    fn json_lines_have_the_keys_of_etcd_in_its_order() {
        let lines = logged(LogLevel::Info, LogFormat::Json, || {
            let cause = "x".parse::<u8>().expect_err("no number");
            let error = Outer(cause);
            tracing::info!(
                address = "a \"b\"\n",
                count = 7_u64,
                up = true,
                "local-member-id" = format!("{:x}", 255),
                error = &error as &dyn std::error::Error,
                "ready to serve client requests"
            );
        });
        assert_eq!(lines.len(), 1, "one event, one line: {lines:?}");
        let rest = lines[0].split_once(",\"msg\"").expect("msg follows caller").1;
        assert_eq!(
            rest,
            ":\"ready to serve client requests\",\"address\":\"a \\\"b\\\"\\n\",\"count\":7,\
             \"up\":true,\"local-member-id\":\"ff\",\
             \"error\":\"open the log: invalid digit found in string\"}"
        );
        let line: Value = serde_json::from_str(&lines[0]).expect("JSON");
        assert!(lines[0].starts_with("{\"level\":\"info\",\"ts\":\"20"), "{}", lines[0]);
        let ts = line["ts"].as_str().expect("ts");
        assert_eq!((ts.len(), &ts[19..20], &ts[26..]), (27, ".", "Z"), "{ts}");
        let caller = line["caller"].as_str().expect("caller");
        assert!(caller.starts_with("telemetry/lib.rs:"), "{caller}");
    }

    #[test]
    fn events_below_the_level_and_other_crates_below_warn_are_left_out() {
        let events = || {
            tracing::debug!("d");
            tracing::info!("i");
            tracing::warn!("w");
            tracing::error!("e");
            tracing::error!(target: PANIC, "p");
            tracing::error!(target: FATAL, "f");
            tracing::info!(target: "h2::codec", "frame");
            tracing::warn!(target: "h2::codec", "broken");
        };
        for (level, expected) in [
            (LogLevel::Debug, "debug error fatal info panic warn warn"),
            (LogLevel::Info, "error fatal info panic warn warn"),
            (LogLevel::Error, "error fatal panic"),
            (LogLevel::Panic, "fatal panic"),
            (LogLevel::Fatal, "fatal"),
        ] {
            let mut levels: Vec<String> = logged(level, LogFormat::Json, events)
                .iter()
                .map(|line| serde_json::from_str::<Value>(line).expect("JSON")["level"].clone())
                .map(|level| level.as_str().expect("text").to_owned())
                .collect();
            // Panics and the reason for the end may overtake other lines.
            levels.sort();
            assert_eq!(levels.join(" "), expected, "{level:?}");
        }
    }

    #[test]
    fn a_module_has_a_level_of_its_own() {
        let levels = LogLevels::parse("warn,server::peer=debug,h2=info").expect("levels");
        let lines = logged(levels, LogFormat::Console, || {
            tracing::info!(target: "member::peer::outgoing", "first");
            tracing::info!(target: "metastore::run", "left out");
            tracing::info!(target: "h2::codec", "second");
            tracing::debug!(target: "h2::codec", "left out");
        });
        let messages: Vec<&str> =
            lines.iter().filter_map(|line| line.split(' ').next_back()).collect();
        assert_eq!(messages, ["first", "second"], "{lines:?}");
    }

    #[test]
    fn repeated_lines_are_counted_and_the_count_is_written_at_the_end() {
        let lines = logged(LogLevel::Info, LogFormat::Json, || {
            for _ in 0..5 {
                tracing::warn!(member = "m2", "cannot connect");
            }
            tracing::info!("another line");
        });
        let lines: Vec<Value> =
            lines.iter().map(|line| serde_json::from_str(line).expect("JSON")).collect();
        let counts: Vec<_> = lines.iter().map(|line| line["repeated"].as_u64()).collect();
        assert_eq!(counts, [None, None, Some(4)], "{lines:?}");
        assert_eq!((&lines[2]["msg"], &lines[2]["member"]), (&lines[0]["msg"], &"m2".into()));
    }

    #[test]
    fn warnings_are_returned_as_text() {
        let text = super::warnings(|| {
            tracing::warn!(flag = "--max-wals", "setting has no effect");
            tracing::info!("left out");
        });
        assert!(text.starts_with("WARN setting has no effect flag=--max-wals ("), "{text}");
        assert_eq!(text.lines().count(), 1);
    }

    #[test]
    fn console_lines_stay_one_line_each() {
        let lines = logged(LogLevel::Info, LogFormat::Console, || {
            tracing::warn!(path = "/tmp/a b", size = 3, "two\nlines");
        });
        assert_eq!(lines.len(), 1, "{lines:?}");
        assert!(lines[0].contains("Z  WARN two\\nlines path=\"/tmp/a b\" size=3"), "{}", lines[0]);
    }
}
