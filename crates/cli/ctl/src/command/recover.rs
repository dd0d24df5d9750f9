//! `recover`: shows the plan of a member for a new quorum, asks, and lets the member carry it out.

mod veto;

use std::time::{Duration, SystemTime};

use clap::Args;
use ctl_core::cluster::Context;
use ctl_core::failure::Failure;
use ctl_core::output::{Format, Output, Table, print_line};
use metastore_proto::metastore::v1::{RecoverRequest, RecoverResponse, RegionMember};
use serde_json::json;
use tonic::Code;

use crate::regions::{self, first_response, json_id, json_members, print_report};

/// A member waits for those that do not respond, and then for an election. `--command-timeout` can allow more.
const RECOVERY_TIMEOUT_MIN: Duration = Duration::from_secs(120);

/// Forms a new quorum of the members that still run, after the old one is lost for good.
///
/// The last writes may be lost. Revisions jump and the history is compacted, so that clients list again. Keep clients away from
/// the lost members first: those go on serving if they still run and cannot reach the survivors.
#[derive(Debug, Args)]
pub(crate) struct Recover {
    /// Print the plan, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Revisions to skip in each keyspace: more than the lost members can have written.
    #[arg(long, default_value_t = 1_000_000_000, value_parser = clap::value_parser!(i64).range(1..))]
    bump_revision: i64,
    /// Let clients go on renewing their leases. A lock whose key is lost can then have two holders.
    #[arg(long)]
    keep_leases: bool,
}

impl Recover {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let output = regions::output(context)?;
        let (context, credentials) = context.without_login()?;
        let request = RecoverRequest {
            credentials,
            bump_revision: self.bump_revision,
            keep_leases: self.keep_leases,
            ..RecoverRequest::default()
        };
        let asked = SystemTime::now();
        let (endpoint, mut plan) =
            first_response(&context, async |cluster| cluster.recover(request.clone()).await)
                .await?;
        let warnings = veto::ask_others(&context, &endpoint, &plan).await?;
        plan.warnings.extend_from_slice(&warnings);
        if output.format != Format::Json {
            print_plan(&plan, asked)?;
        }
        if !self.dry_run {
            // Unlike other commands, this one does not take a script for granted.
            if !context.asks() && !context.options.yes {
                return Err(Failure::error("nothing was changed")
                    .advise("Add `--yes` to carry out the plan."));
            }
            context.confirm("This begins a new epoch, and cannot be undone")?;
            if context.asks() {
                // The operator may have taken long.
                veto::ask_others(&context, &endpoint, &plan).await?;
            }
            let confirmed = RecoverRequest { confirmation: plan.confirmation, ..request };
            plan = carry_out(&context, &endpoint, confirmed).await?;
            plan.warnings.extend(warnings);
        }
        print_result(output, &plan)
    }
}

async fn carry_out(
    context: &Context,
    endpoint: &str,
    request: RecoverRequest,
) -> Result<RecoverResponse, Failure> {
    let cluster = context.waiting_at_least(RECOVERY_TIMEOUT_MIN).unchecked(endpoint)?;
    let cause = match cluster.recover_once(request).await {
        Ok(Ok(done)) => return Ok(done),
        Ok(Err(status))
            if status.message().starts_with("etcdserver: ")
                && status.code() != Code::Unavailable =>
        {
            return Err(Failure::error(status.message()));
        }
        Ok(Err(status)) => status.message().to_owned(),
        Err(failure) => failure.message().to_owned(),
    };
    Err(Failure::error(format!("unfinished recovery: {endpoint} has not told whether it has completed it: {cause}")).advise(
        "Keep the lost members switched off. If `metastorectl region status` shows no leader, run the command again.",
    ))
}

fn print_plan(plan: &RecoverResponse, asked: SystemTime) -> Result<(), Failure> {
    let row = |member: &RegionMember| {
        let fate = match (member.id == plan.source, plan.survivors.contains(&member.id)) {
            (true, _) => "voter, has the most",
            (false, true) => "voter",
            (false, false) => "removed",
        };
        let progress = match &member.progress {
            Some(it) => [it.revision.to_string(), it.last_index.to_string()],
            None => ["no response", "-"].map(str::to_owned),
        };
        let who = [
            regions::region(member),
            regions::name(member),
            format!("{:x}", member.id),
            regions::role(member).to_owned(),
        ];
        who.into_iter().chain(progress).chain([fate.to_owned()]).collect()
    };
    let columns = vec!["Region", "Name", "ID", "Role", "Revision", "Last entry", "Afterwards"];
    let table =
        Table { columns, rows: regions::sorted(&plan.members).into_iter().map(row).collect() };
    let renewal = if plan.ends_leases { ", but cannot be renewed" } else { "" };
    let sentences = [
        possible_loss(plan, asked),
        format!("Revisions jump by {}, watches end as compacted, and leases get their whole TTL{renewal}.", plan.bump_revision),
        "Keep clients away from the removed members: they serve on while they cannot reach the others.".to_owned(),
    ];
    print_report(&table, &sentences, &plan.warnings)
}

/// The source has measured the age of its data after `asked`, so the time that is printed is never too late.
fn possible_loss(plan: &RecoverResponse, asked: SystemTime) -> String {
    let source = plan.members.iter().find(|member| member.id == plan.source);
    let Some((name, progress)) =
        source.and_then(|source| Some((regions::name(source), source.progress.as_ref()?)))
    else {
        return format!(
            "The cluster continues with the data of {:x}. Writes that it lacks are lost.",
            plan.source
        );
    };
    let time = match (progress.lag_ms, progress.leaderless_ms) {
        (Some(ms), _) => {
            let time =
                asked.checked_sub(Duration::from_millis(ms)).unwrap_or(SystemTime::UNIX_EPOCH);
            let time = humantime::format_rfc3339_seconds(time.max(SystemTime::UNIX_EPOCH));
            format!("It has every write before {time}.")
        }
        (None, Some(ms)) => format!("It last heard a leader {} ago.", regions::seconds(ms)),
        (None, None) => "It has heard no leader since its startup.".to_owned(),
    };
    format!(
        "The cluster continues with the data of {name}: writes after revision {} may be lost. {time}",
        progress.revision
    )
}

fn print_result(output: Output, plan: &RecoverResponse) -> Result<(), Failure> {
    let RecoverResponse {
        members, source, survivors, epoch, bump_revision, is_done, warnings, ..
    } = plan;
    if output.format == Format::Json {
        return print_line(json!({
            "members": json_members(output, members),
            "source": json_id(output, *source),
            "survivors": survivors.iter().map(|id| json_id(output, *id)).collect::<Vec<_>>(),
            "epoch": epoch,
            "bump_revision": bump_revision,
            "ends_leases": plan.ends_leases,
            "is_done": is_done,
            "warnings": warnings,
        }));
    }
    match is_done {
        true => print_line(format_args!("The cluster is recovered, and is in epoch {epoch}.")),
        false => Ok(()),
    }
}
