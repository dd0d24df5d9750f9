//! `watch`: prints every change.
//!
//! A lost connection is opened again, and the watches continue after the last revision that was printed.

use std::ffi::OsString;
use std::process::Stdio;
use std::time::Duration;

use clap::{Args, Parser};
use ctl_core::cluster::{Cluster, Context, WatchStream};
use ctl_core::failure::{Exit, Failure};
use ctl_core::input::{bytes, words};
use ctl_core::options::integer;
use ctl_core::output::{Format, Output, list, print_line, quoted, say};
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use tokio::sync::mpsc;

use crate::key_range::KeyRange;

/// Lines that wait for the connection: more than people type.
const LINES_MAX: usize = 64;

/// The pause before a lost connection is opened again.
const PAUSE: Duration = Duration::from_millis(200);

/// Prints every change of a key or a range of keys.
///
/// Without a key, the variables `ETCDCTL_WATCH_KEY` and `ETCDCTL_WATCH_RANGE_END` name the keys. The command after `--` runs for
/// each change, with the variables `ETCD_WATCH_EVENT_TYPE`, `ETCD_WATCH_KEY`, `ETCD_WATCH_VALUE` and `ETCD_WATCH_REVISION`.
#[derive(Args, Clone, Debug)]
pub(crate) struct Watch {
    /// The key, and the end of the range, which is not part of it.
    #[arg(value_name = "KEY [RANGE_END]", add = crate::complete::keys())]
    keys: Vec<OsString>,
    /// A command to run for each change.
    #[arg(last = true)]
    command: Vec<OsString>,
    /// Read lines such as `watch KEY` and `progress` from standard input.
    #[arg(short, long)]
    interactive: bool,
    /// All keys with this prefix.
    #[arg(long)]
    prefix: bool,
    /// Begin with the changes of this revision.
    #[arg(long, value_parser = integer, default_value = "0", hide_default_value = true)]
    rev: i64,
    /// Print the previous values.
    #[arg(long)]
    prev_kv: bool,
    /// Print the revision from time to time if nothing changes.
    #[arg(long)]
    progress_notify: bool,
    /// Print each change as a line of JSON, with keys and values as text.
    #[arg(long)]
    json_lines: bool,
}

/// A line in interactive mode.
#[derive(Debug, Parser)]
#[command(no_binary_name = true, args_override_self = true)]
struct Line {
    #[command(flatten)]
    watch: Watch,
}

impl Watch {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let mut output = context.output()?;
        if self.json_lines {
            output.format = Format::JsonLines;
        }
        if self.interactive {
            return interactive(context, output).await;
        }
        let command = self.command.clone();
        let request = self.request()?;
        let cluster = context.connect().await?;
        let mut watches = Watches::open(&cluster, request, command).await?;
        loop {
            let response = watches.next().await?;
            if watches.print(context, output, &response).await? {
                let message = "watch is canceled by the server";
                return Err(Failure::new(Exit::Interrupted, message));
            }
        }
    }

    fn request(self) -> Result<pb::WatchCreateRequest, Failure> {
        let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty());
        let (key, end) = (variable("ETCDCTL_WATCH_KEY"), variable("ETCDCTL_WATCH_RANGE_END"));
        if let (None, Some(end)) = (&key, &end) {
            let end = quoted(end.as_encoded_bytes());
            return Err(Failure::arguments(format!(
                "ETCDCTL_WATCH_KEY is empty but got ETCDCTL_WATCH_RANGE_END={end}"
            )));
        }
        let from_environment: Vec<OsString> = key.into_iter().chain(end).collect();
        let keys = match (self.keys.is_empty(), from_environment.is_empty()) {
            (false, false) => {
                return Err(Failure::arguments(
                    "bad number of arguments (found conflicting environment key)",
                ));
            }
            (true, _) => from_environment,
            (false, true) => self.keys,
        };
        let mut keys = keys.into_iter().map(bytes);
        let bad_number = || Failure::arguments("bad number of arguments");
        let key = keys.next().ok_or_else(|| bad_number().advise("Name the key to watch."))?;
        let range = match (keys.next(), self.prefix) {
            (Some(_), true) => {
                return Err(Failure::arguments(
                    "`range_end` and `--prefix` are mutually exclusive",
                ));
            }
            (None, true) => KeyRange::prefix(key),
            (end, false) => KeyRange { key, end: end.unwrap_or_default() },
        };
        if keys.next().is_some() {
            return Err(bad_number());
        }
        Ok(pb::WatchCreateRequest {
            key: range.key.into(),
            range_end: range.end.into(),
            start_revision: self.rev,
            progress_notify: self.progress_notify,
            prev_kv: self.prev_kv,
            ..Default::default()
        })
    }
}

/// Reads watches from standard input, all of which use one stream.
async fn interactive(context: &Context, output: Output) -> Result<(), Failure> {
    let cluster = context.connect().await?;
    let (sender, mut lines) = mpsc::channel(LINES_MAX);
    // The thread ends with the process, because a read cannot be interrupted.
    std::thread::spawn(move || {
        for line in std::io::stdin().lines() {
            if sender.blocking_send(line).is_err() {
                return;
            }
        }
    });
    let mut watches: Option<Watches> = None;
    loop {
        let next = async {
            match &mut watches {
                Some(watches) => watches.next().await,
                None => std::future::pending().await,
            }
        };
        let line = tokio::select! {
            response = next => {
                let response = response?;
                if let Some(watches) = &mut watches {
                    watches.print(context, output, &response).await?;
                }
                continue;
            }
            line = lines.recv() => line,
        };
        let Some(Ok(line)) = line else {
            let message = "error reading watch request line: EOF";
            return Err(Failure::new(Exit::InvalidInput, message));
        };
        let arguments = words(&line)?;
        let (name, arguments) = match arguments.split_first() {
            Some((name, arguments)) => (name.to_string_lossy(), arguments),
            None => ("".into(), &[][..]),
        };
        match (&*name, &mut watches) {
            ("watch", _) => {
                let watch = match Line::try_parse_from(arguments) {
                    Ok(line) => line.watch,
                    Err(error) => {
                        say(format_args!("Invalid command {line} ({})", error.kind()));
                        continue;
                    }
                };
                let command = watch.command.clone();
                match (watch.request()?, &mut watches) {
                    (request, Some(watches)) => watches.add(request, command).await,
                    (request, none) => {
                        *none = Some(Watches::open(&cluster, request, command).await?);
                    }
                }
            }
            ("progress", Some(watches)) => watches.request_progress().await,
            ("progress", None) => say("There is no watch yet"),
            _ => say(format_args!("Invalid command: {line} (watch and progress supported)")),
        }
    }
}

/// Watches on one stream.
pub(super) struct Watches {
    cluster: Cluster,
    all: Vec<Watched>,
    stream: WatchStream,
}

struct Watched {
    /// With the revision after the last one that was printed.
    request: pb::WatchCreateRequest,
    command: Vec<OsString>,
    /// `None` until the server has accepted it.
    id: Option<i64>,
}

impl Watches {
    pub(super) async fn open(
        cluster: &Cluster,
        request: pb::WatchCreateRequest,
        command: Vec<OsString>,
    ) -> Result<Watches, Failure> {
        let stream = cluster.open_watch(request.clone()).await?;
        let all = vec![Watched { request, command, id: None }];
        Ok(Watches { cluster: cluster.clone(), all, stream })
    }

    async fn add(&mut self, request: pb::WatchCreateRequest, command: Vec<OsString>) {
        self.stream.send(RequestUnion::CreateRequest(request.clone())).await;
        self.all.push(Watched { request, command, id: None });
    }

    async fn request_progress(&mut self) {
        self.stream.send(RequestUnion::ProgressRequest(pb::WatchProgressRequest {})).await;
    }

    /// The next response. No response is lost if this is cancelled.
    pub(super) async fn next(&mut self) -> Result<pb::WatchResponse, Failure> {
        loop {
            if let Ok(Some(response)) = self.stream.responses.message().await {
                return Ok(response);
            }
            self.resume().await?;
        }
    }

    /// Opens another stream. Waits as long as no member answers.
    async fn resume(&mut self) -> Result<(), Failure> {
        self.all.retain(|watched| !watched.request.key.is_empty());
        let Some(first) = self.all.first() else { return Ok(()) };
        loop {
            tokio::time::sleep(PAUSE).await;
            match self.cluster.open_watch(first.request.clone()).await {
                Ok(stream) => {
                    self.stream = stream;
                    break;
                }
                Err(failure) if failure.is_temporary() => {}
                Err(failure) => return Err(failure),
            }
        }
        for watched in &mut self.all {
            watched.id = None;
        }
        for watched in &self.all[1..] {
            self.stream.send(RequestUnion::CreateRequest(watched.request.clone())).await;
        }
        Ok(())
    }

    /// Prints a response, and returns whether it has ended a watch.
    async fn print(
        &mut self,
        context: &Context,
        output: Output,
        response: &pb::WatchResponse,
    ) -> Result<bool, Failure> {
        let revision = response.header.as_ref().map_or(0, |header| header.revision);
        if response.created {
            // They are accepted in the order of their requests.
            if let Some(watched) = self.all.iter_mut().find(|watched| watched.id.is_none()) {
                watched.id = Some(response.watch_id);
                if watched.request.start_revision == 0 {
                    // The connection may break before the first event.
                    watched.request.start_revision = revision.saturating_add(1);
                }
            }
            if !response.canceled {
                return Ok(false);
            }
        }
        if response.canceled {
            say(format_args!("watch was canceled ({})", cancel_reason(response)));
            self.all.retain(|watched| watched.id != Some(response.watch_id));
        } else if response.events.is_empty() {
            // One that was requested is for all watches.
            let is_for = |watched: &&mut Watched| {
                response.watch_id < 0 || watched.id == Some(response.watch_id)
            };
            for watched in self.all.iter_mut().filter(is_for) {
                watched.request.start_revision =
                    watched.request.start_revision.max(revision.saturating_add(1));
                if output.format != Format::JsonLines && !context.adds_json() {
                    print_line(format_args!("progress notify: {revision}"))?;
                }
                output.watch(response)?;
            }
            return Ok(false);
        }
        let mut response = response.clone();
        if response.compact_revision != 0 {
            response.cancel_reason.clear();
        }
        output.watch(&response)?;
        let watched = self.all.iter_mut().find(|watched| watched.id == Some(response.watch_id));
        if let (Some(watched), Some(last)) = (watched, response.events.last()) {
            let last = last.kv.as_ref().map_or(0, |kv| kv.mod_revision);
            watched.request.start_revision = last.saturating_add(1);
            for event in &response.events {
                run(&watched.command, revision, event).await?;
            }
        }
        Ok(response.canceled)
    }
}

fn cancel_reason(response: &pb::WatchResponse) -> &str {
    match response.cancel_reason.as_str() {
        _ if response.compact_revision != 0 => {
            "etcdserver: mvcc: required revision has been compacted"
        }
        "" => "etcdserver: mvcc: required revision is a future revision",
        reason => reason,
    }
}

/// Runs the command for an event.
async fn run(
    command: &[OsString],
    revision: i64,
    event: &metastore_proto::mvccpb::Event,
) -> Result<(), Failure> {
    let Some((program, arguments)) = command.split_first() else { return Ok(()) };
    let kv = event.kv.clone().unwrap_or_default();
    let mut child = std::process::Command::new(program);
    child
        .args(arguments)
        .env("ETCD_WATCH_REVISION", revision.to_string())
        .env("ETCD_WATCH_EVENT_TYPE", quoted(event.r#type().as_str_name().as_bytes()))
        .env("ETCD_WATCH_KEY", quoted(&kv.key))
        .env("ETCD_WATCH_VALUE", quoted(&kv.value))
        .stdin(Stdio::null());
    let status = ctl_core::program::run(&mut child).await;
    let problem = match status {
        Ok(status) if status.success() => return Ok(()),
        Ok(status) => super::concurrency::exit_text(status),
        Err(error) => error.to_string(),
    };
    let words = command.iter().map(|word| quoted(word.as_encoded_bytes()));
    say(format_args!("command {} error ({problem})", list(words)));
    Err(Failure::reported())
}
