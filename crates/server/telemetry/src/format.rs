//! From an event to its line, for people or in etcd's JSON.

use std::fmt;

use config::LogFormat;
use tracing::{Event, Level, Metadata, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

use super::{FATAL, PANIC, line};

/// Formats events as [`line::Line`] prints them. Spans are left out: etcd's log has none.
pub(super) struct EventFormat(pub(super) LogFormat);

impl<S, N> FormatEvent<S, N> for EventFormat
where
    S: Subscriber + for<'span> LookupSpan<'span>,
    N: for<'writer> FormatFields<'writer> + 'static,
{
    fn format_event(
        &self,
        _: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let metadata = event.metadata();
        let mut line = line::now(level_name(metadata), &caller(metadata), "");
        event.record(&mut line);
        let text = line.to_text(self.0, writer.has_ansi_escapes());
        writer.write_str(&text)
    }
}

fn level_name(metadata: &Metadata<'_>) -> &'static str {
    match (metadata.target(), *metadata.level()) {
        (FATAL, _) => "fatal",
        (PANIC, _) => "panic",
        (_, Level::ERROR) => "error",
        (_, Level::WARN) => "warn",
        (_, Level::INFO) => "info",
        (_, _) => "debug",
    }
}

/// `crates/server/frontend/src/grpc/watch.rs`, line 7 → `grpc/watch.rs:7`; a file at the top of a crate is shown
/// with the crate's name.
fn caller(metadata: &Metadata<'_>) -> String {
    let file = metadata.file().unwrap_or("unknown").replace("/src/", "/");
    let start = file.rmatch_indices('/').nth(1).map_or(0, |(place, _)| place + 1);
    format!("{}:{}", &file[start..], metadata.line().unwrap_or(0))
}
