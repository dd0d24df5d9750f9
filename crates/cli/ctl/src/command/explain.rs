//! `explain` and `diagnose`: why requests are slow or fail, and a report for somebody who can help.

use std::path::PathBuf;

use clap::Args;
use conventions::duration;
use ctl_core::cluster::Context;
use ctl_core::failure::Failure;
use ctl_core::join::join_all;
use ctl_core::output::Text;
use ctl_core::output::json::{self, Named};
use key_tools::findings::Finding;
use metastore_proto::etcdserverpb as pb;
use serde_json::json;

use super::clients::Busiest;
use crate::findings::{Observed, Survey, find, notes, remedy};
use crate::http;

/// How long `explain` measures the clients.
const CLIENTS_INTERVAL: std::time::Duration = std::time::Duration::from_millis(500);

/// Says why requests are slow or refused, what was repaired, and what waits for a repair.
///
/// It asks the members in `--endpoints` for their state, their certificates, and their recent times and errors. It also reports
/// missing members, failing backups and the alarms of tenants.
#[derive(Args, Debug)]
pub(crate) struct Explain {
    /// The text of an error, which is explained first.
    error: Vec<String>,
    /// All members of the cluster, instead of those in `--endpoints`.
    #[arg(long)]
    cluster: bool,
}

impl Explain {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let context = &context.with_password_asked()?;
        let mut text = Text::default();
        let error = self.error.join(" ");
        let survey = take_survey(context, self.cluster).await?;
        let advice = remedy(&error, survey.is_of_tenant());
        if !error.is_empty() {
            let advice = advice.unwrap_or("This error is not known here. The members say:");
            text.line(format_args!("{error}\n  {advice}"));
        }
        let found = find(&survey);
        add_findings(&mut text, &found);
        if found.is_empty() {
            for member in &survey.observed {
                let took = member.read.as_ref().map_or(std::time::Duration::ZERO, |took| *took);
                let (endpoint, took) = (&member.endpoint, duration::text(took));
                text.line(format_args!("{endpoint} has no problem: a read took {took}"));
            }
        }
        let notes = notes(&survey);
        add_findings(&mut text, &notes);
        let client = busiest_client(context, &survey).await.add(&mut text);
        let error = (!error.is_empty()).then(|| json!({"what": error, "advice": advice}));
        context.report(
            &text,
            &json!({"error": error, "findings": as_json(&found), "notes": as_json(&notes), "busiest_client": client}),
        )
    }
}

/// It follows the survey, whose own requests would count.
async fn busiest_client(context: &Context, survey: &Survey) -> Busiest {
    let voter = survey.observed.iter().find(|it| it.status.as_ref().is_ok_and(|it| !it.is_learner));
    let cluster = match voter {
        Some(member) => context.connect_one(&member.endpoint).await.ok(),
        None => None,
    };
    Busiest::measure(cluster.as_ref(), CLIENTS_INTERVAL).await
}

async fn take_survey(context: &Context, of_cluster: bool) -> Result<Survey, Failure> {
    let context = &context.with_password_asked()?;
    let endpoints = match context.endpoints(of_cluster).await {
        Err(failure) if failure.is_temporary() => {
            endpoints_without_quorum(context).await.ok_or(failure)
        }
        endpoints => endpoints,
    };
    let survey =
        Survey::take(context, endpoints.as_ref().unwrap_or(&context.options.endpoints)).await;
    match endpoints {
        // A member that waits lists no others, but says why.
        Err(failure) if !survey.has_waiting_member() => Err(failure),
        _ => Ok(survey),
    }
}

async fn endpoints_without_quorum(context: &Context) -> Option<Vec<String>> {
    let (context, credentials) = context.without_login().ok()?;
    let asks = context.options.endpoints.iter().map(async |endpoint| {
        context.unchecked(endpoint).ok()?.region_status(credentials.clone()).await.ok()
    });
    let status = join_all(asks).await.into_iter().flatten().next()?;
    let urls: Vec<String> =
        status.members.into_iter().flat_map(|member| member.client_urls).collect();
    (!urls.is_empty()).then_some(urls)
}

fn add_findings(text: &mut Text, found: &[Finding]) {
    for Finding { what, advice } in found {
        text.line(format_args!("{what}\n  {advice}"));
    }
}

fn as_json(found: &[Finding]) -> Vec<serde_json::Value> {
    found.iter().map(|it| json!({"what": it.what, "advice": it.advice})).collect()
}

/// Prints a report about the members, for somebody who can help.
///
/// `metastorectl diagnose --cluster > report.txt`. It contains no keys, values, users or passwords. Log files may contain keys.
#[derive(Args, Debug)]
pub(crate) struct Diagnose {
    /// All members of the cluster, instead of those in `--endpoints`.
    #[arg(long)]
    cluster: bool,
    /// Add the end of this log file.
    #[arg(long = "log")]
    logs: Vec<PathBuf>,
}

/// The end of a log file that a report contains.
const LOG_LINES: usize = 1000;

/// What a report contains of each member. None of these pages shows keys or passwords.
const PAGES: [&str; 6] =
    ["/version", "/config", "/readyz?verbose", "/metrics", "/debug/flight-recorder", STACKS];

/// With `debug=2`, etcd would show the arguments of functions.
const STACKS: &str = "/debug/pprof/goroutine?debug=1";

impl Diagnose {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let mut report = Report::default();
        let seconds = std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        let version = env!("CARGO_PKG_VERSION");
        report.section("report", &format!("metastorectl {version}, Unix time {seconds}"));
        let survey = take_survey(context, self.cluster).await?;
        let problems = [find(&survey), notes(&survey)].concat();
        report.text.line("=== problems");
        add_findings(&mut report.text, &problems);
        report.of_cluster(context).await;
        for member in &survey.observed {
            report.of_member(context, member).await;
        }
        for log in &self.logs {
            let text = std::fs::read(log)
                .map_err(|error| Failure::io(&format!("read {}", log.display()), &error))?;
            let text = String::from_utf8_lossy(&text);
            let mut lines: Vec<&str> = text.lines().rev().take(LOG_LINES).collect();
            lines.reverse();
            report.section(&log.display().to_string(), &lines.join("\n"));
        }
        context.report(
            &report.text,
            &json!({"problems": as_json(&problems), "sections": report.sections}),
        )?;
        match survey.observed.iter().any(|member| member.status.is_ok()) {
            true => Ok(()),
            false => Err(Failure::error("no member has answered")),
        }
    }
}

/// Sections with a title. What cannot be found out is a result as well.
#[derive(Default)]
struct Report {
    text: Text,
    sections: Vec<serde_json::Value>,
}

impl Report {
    fn section(&mut self, title: &str, text: &str) {
        self.sections.push(json!({"title": title, "text": text}));
        self.text.line(format_args!("=== {title}"));
        // Log files may contain keys.
        text.trim_end().split('\n').for_each(|line| self.text.key(line.as_bytes()));
    }

    fn answer(&mut self, title: &str, answer: Result<String, Failure>) {
        let text = answer.unwrap_or_else(|failure| format!("failed: {}", failure.message()));
        self.section(title, &text);
    }

    fn message(&mut self, title: &str, message: Result<impl Named, Failure>) {
        self.answer(title, message.map(|message| json::message(&message, true)));
    }

    async fn of_cluster(&mut self, context: &Context) {
        let cluster = match context.connect().await {
            Ok(cluster) => cluster,
            Err(failure) => return self.answer("members", Err(failure)),
        };
        self.message("members", cluster.call(pb::MemberListRequest { linearizable: false }).await);
        self.message("alarms", cluster.call(pb::AlarmRequest::default()).await);
    }

    async fn of_member(&mut self, context: &Context, member: &Observed) {
        let endpoint = &member.endpoint;
        let title = |what: &str| format!("{endpoint}: {what}");
        self.message(&title("status"), member.status.clone());
        if member.status.is_err() {
            return;
        }
        self.answer(&title("read"), member.read.clone().map(duration::text));
        let hash = context.call_one(endpoint, pb::HashKvRequest { revision: 0 }).await;
        self.message(&title("hash"), hash);
        for page in PAGES {
            match http::fetch_as_user(context, endpoint, page).await {
                Err(failure) if page == STACKS && failure.message().contains(": 404 ") => {
                    self.section(&title(page), "no stacks: the member runs without --enable-pprof");
                }
                // etcd and older members do not have all of them.
                Err(failure) if failure.message().contains(": 404 ") => {}
                answer => self.answer(&title(page), answer.map(|page| without_keys(&page))),
            }
        }
    }
}

/// The metrics name the beginnings of keys with the most requests.
fn without_keys(page: &str) -> String {
    let lines = page.split_inclusive('\n');
    lines.filter(|line| !line.starts_with("metastore_prefix_requests_total{")).collect()
}

#[test]
fn a_report_has_no_beginnings_of_keys() {
    let page = "a 1\nmetastore_prefix_requests_total{prefix=\"customers/ada/\"} 64\nb 2\n";
    assert_eq!(without_keys(page), "a 1\nb 2\n");
}
