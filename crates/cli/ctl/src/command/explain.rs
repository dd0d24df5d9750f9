//! `explain` and `diagnose`: why requests are slow or fail, and a report for somebody who can help.

mod survey;

use std::path::PathBuf;

use clap::Args;
use conventions::duration;
use ctl_core::cluster::Context;
use ctl_core::failure::{Failure, advice};
use ctl_core::join::join_all;
use ctl_core::output::json::{self, Named};
use ctl_core::output::{Text, shown};
use key_tools::findings::{self, Diagnosis, Finding, Survey, diagnose};
use metastore_proto::etcdserverpb as pb;
use serde_json::json;

use super::clients::Busiest;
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
        let Surveyed { survey, outcome } = take_survey(context, self.cluster).await?;
        let Diagnosis { findings, notes } = diagnose(&survey);
        let mut text = Text::default();

        let error = self.error.join(" ");
        let is_tenant = survey.endpoints.iter().any(|it| it.is_tenant);
        let advice =
            advice::in_keyspace(&error).filter(|_| is_tenant).or_else(|| advice::of(&error));
        if !error.is_empty() {
            let advice = advice.unwrap_or("This error is not known here. The members say:");
            text.line(format_args!("{error}\n  {advice}"));
        }

        add_findings(&mut text, &findings);
        for member in survey.endpoints.iter().filter(|_| findings.is_empty()) {
            let took = member.read.map(|took| format!(": a read took {}", duration::text(took)));
            text.line(format_args!("{} has no problem{}", member.name, took.unwrap_or_default()));
        }
        add_findings(&mut text, &notes);

        let client = busiest_client(context, &survey).await.add(&mut text);
        let error = (!error.is_empty()).then(|| json!({"what": error, "advice": advice}));
        context.report(
            &text,
            &json!({"error": error, "findings": as_json(&findings), "notes": as_json(&notes), "busiest_client": client}),
        )?;
        outcome
    }
}

/// It follows the survey, whose own requests would count.
async fn busiest_client(context: &Context, survey: &Survey) -> Busiest {
    let voter =
        survey.endpoints.iter().find(|it| it.status.as_ref().is_some_and(|it| !it.is_learner));
    let cluster = match voter {
        Some(member) => context.connect_one(&member.name).await.ok(),
        None => None,
    };
    Busiest::measure(cluster.as_ref(), CLIENTS_INTERVAL).await
}

struct Surveyed {
    survey: Survey,
    /// An error if `--cluster` got no list of the members, so that only the endpoints were asked.
    outcome: Result<(), Failure>,
}

async fn take_survey(context: &Context, of_cluster: bool) -> Result<Surveyed, Failure> {
    let context = &context.with_password_asked()?;
    let endpoints = match context.endpoints(of_cluster).await {
        Err(failure) if failure.is_temporary() => {
            endpoints_without_quorum(context).await.ok_or(failure)
        }
        endpoints => endpoints,
    };

    let survey =
        survey::take(context, endpoints.as_ref().unwrap_or(&context.options.endpoints)).await;
    let outcome = match endpoints {
        Err(failure) if !survey.reports().any(findings::Report::has_answered) => {
            return Err(failure);
        }
        // A member that waits lists no others, but says why.
        Err(failure) if !survey.reports().any(findings::Report::is_waiting) => Err(failure),
        _ => Ok(()),
    };

    Ok(Surveyed { survey, outcome })
}

async fn endpoints_without_quorum(context: &Context) -> Option<Vec<String>> {
    let asks =
        context.options.endpoints.iter().map(|it| survey::members_without_quorum(context, it));
    let status = join_all(asks).await.into_iter().flatten().next()?;
    let urls: Vec<String> =
        status.members.into_iter().flat_map(|member| member.client_urls).collect();
    (!urls.is_empty()).then_some(urls)
}

fn add_findings(text: &mut Text, found: &[Finding]) {
    for Finding { what, advice, symptoms, .. } in found {
        text.line(format_args!("{}\n  {}", shown(what.as_bytes()), shown(advice.as_bytes())));
        for symptom in symptoms {
            text.line(format_args!("  - {}", shown(symptom.what.as_bytes())));
        }
    }
}

/// One list, in which the symptoms follow their cause and name it.
fn as_json(found: &[Finding]) -> Vec<serde_json::Value> {
    let mut list = Vec::new();
    for cause in found {
        list.push(json!({"what": cause.what, "advice": cause.advice}));

        let symptom =
            |it: &Finding| json!({"what": it.what, "advice": it.advice, "cause": cause.what});
        list.extend(cause.symptoms.iter().map(symptom));
    }

    list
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
        let Surveyed { survey, outcome } = take_survey(context, self.cluster).await?;
        let Diagnosis { findings, notes } = diagnose(&survey);
        let problems = [findings, notes].concat();
        report.text.line("=== problems");
        add_findings(&mut report.text, &problems);
        report.of_cluster(context).await;
        for member in &survey.endpoints {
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
        outcome?;
        match survey.endpoints.iter().any(|member| member.status.is_some()) {
            true => Ok(()),
            false => Err(Failure::error("no member has answered with its status")),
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

    async fn of_member(&mut self, context: &Context, member: &findings::Report) {
        let endpoint = &member.name;
        let title = |what: &str| format!("{endpoint}: {what}");
        let error = member.failure.as_ref().map_or("it has no leader or no vote", |it| &it.error);
        self.message(&title("status"), member.status.clone().ok_or_else(|| Failure::error(error)));
        if member.status.is_none() {
            for page in PAGES.into_iter().filter(|_| member.has_answered()) {
                let answer = http::fetch_unchecked(context, endpoint, page).await;
                self.answer(&title(page), answer.map(|page| without_secrets(&page)));
            }
            return;
        }
        self.answer(
            &title("read"),
            member.read.map(duration::text).ok_or_else(|| Failure::error(error)),
        );
        let hash = context.call_one(endpoint, pb::HashKvRequest { revision: 0 }).await;
        self.message(&title("hash"), hash);
        for page in PAGES {
            match http::fetch_as_user(context, endpoint, page).await {
                Err(failure) if page == STACKS && failure.message().contains(": 404 ") => {
                    self.section(&title(page), "no stacks: the member runs without --enable-pprof");
                }
                // etcd does not have all of them.
                Err(failure) if failure.message().contains(": 404 ") => {}
                answer => self.answer(&title(page), answer.map(|page| without_secrets(&page))),
            }
        }
    }
}

/// The metrics name the beginnings of keys with the most requests, and the settings have the token.
fn without_secrets(page: &str) -> String {
    let secrets = ["metastore_prefix_requests_total{", "initial-cluster-token:"];
    let lines = page.split_inclusive('\n');
    lines.filter(|line| !secrets.iter().any(|secret| line.starts_with(secret))).collect()
}

#[test]
fn a_report_has_no_beginnings_of_keys_and_no_token() {
    let page = "a 1\nmetastore_prefix_requests_total{prefix=\"customers/ada/\"} 64\nb 2\n";
    assert_eq!(without_secrets(page), "a 1\nb 2\n");
    assert_eq!(without_secrets("name: \"a\"\ninitial-cluster-token: \"b\"\n"), "name: \"a\"\n");
}
