//! `region switch`: carries out the [steps](super::steps), and looks at the cluster again before each.

use std::time::Instant;

use clap::Args;
use ctl_core::cluster::{Cluster, Context};
use ctl_core::failure::Failure;
use ctl_core::output::{Format, Output, print_line, say, shown};
use key_tools::reports;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::metastore::v1::RegionStatusResponse;
use plans::members::Role;
use plans::region_switch::Step;
use serde_json::json;

use super::steps::{fewer_voters, remaining};
use crate::obstacle::{Obstacle, STEP_PAUSE, STEP_WAIT_MAX};
use crate::regions::{SURVEY_TIMEOUT_MIN, first_response};

/// Makes the standbys of a region its voters, moves the leadership there, and makes all other voters standbys.
///
/// No write is lost. If the command is interrupted, run it again.
#[derive(Debug, Args)]
pub(crate) struct Switch {
    #[arg(value_name = "REGION")]
    region: String,
    /// Print the steps, and change nothing.
    #[arg(long)]
    dry_run: bool,
}

impl Switch {
    pub(super) async fn run(self, context: &Context, output: Output) -> Result<(), Failure> {
        let (endpoint, status) =
            first_response(context, current_status).await.map_err(|failure| {
                match failure.is_temporary() && failure.tls_advice().is_none() {
                    true => failure.advise(
                        "A switch needs a quorum. If that is lost for good, see `recover`.",
                    ),
                    false => failure,
                }
            })?;
        // One member serves all steps: another endpoint may hang, or be behind.
        let cluster = context.waiting_at_least(SURVEY_TIMEOUT_MIN).unchecked(&endpoint)?;
        let planned = remaining(&status, &self.region)?;
        if let Some(warning) = fewer_voters(&status, &self.region) {
            say(format_args!("Warning: {warning}"));
        }
        let is_json = output.format == Format::Json;
        let (steps, status) = if self.dry_run || planned.is_empty() {
            planned
                .iter()
                .filter(|_| !is_json)
                .try_for_each(|step| print_line(format_args!("would {step}")))?;
            (planned, status)
        } else {
            context.confirm(&format!(
                "This leaves only the members of region {} as voters",
                self.region
            ))?;
            self.switch(&cluster, |step| if is_json { Ok(()) } else { print_line(step) }).await?
        };
        let is_done = !self.dry_run || steps.is_empty();
        if is_json {
            let steps: Vec<String> = steps.iter().map(Step::to_string).collect();
            return print_line(json!({"region": self.region, "steps": steps, "is_done": is_done}));
        }
        if is_done {
            print_line(format_args!(
                "All voters are in region {}. {}",
                self.region, status.survives
            ))?;
        }
        status.warnings.iter().for_each(|warning| say(format_args!("Warning: {warning}")));
        Ok(())
    }

    /// Calls `begins` before each step. Returns the steps, and the status after the last.
    async fn switch(
        &self,
        cluster: &Cluster,
        begins: impl Fn(&Step) -> Result<(), Failure>,
    ) -> Result<(Vec<Step>, RegionStatusResponse), Failure> {
        let (mut steps, mut deadline) = (Vec::new(), Instant::now() + STEP_WAIT_MAX);
        loop {
            let attempt = match current_status(cluster).await {
                Ok(status) => {
                    let left = remaining(&status, &self.region)?;
                    let Some(step) = left.into_iter().next() else { return Ok((steps, status)) };
                    if !steps.contains(&step) {
                        begins(&step)?;
                        steps.push(step.clone());
                        deadline = Instant::now() + STEP_WAIT_MAX;
                    }
                    attempt(cluster, &status, &step).await
                }
                Err(failure) => Err(Obstacle::from(failure)),
            };
            let why = match attempt {
                Ok(()) => {
                    Failure::error("somebody else changes the members or the preferred region")
                }
                Err(Obstacle::Lasting(failure)) => return Err(failure),
                Err(Obstacle::Passing(failure)) => {
                    tokio::time::sleep(STEP_PAUSE).await;
                    failure
                }
            };
            if Instant::now() >= deadline {
                return Err(
                    why.advise("The switch is unfinished. Run the command again to continue it.")
                );
            }
        }
    }
}

/// The status of a member that has every change so far.
async fn current_status(cluster: &Cluster) -> Result<RegionStatusResponse, Failure> {
    cluster.call(pb::MemberListRequest { linearizable: true }).await?;
    cluster.region_status(None).await
}

async fn attempt(
    cluster: &Cluster,
    status: &RegionStatusResponse,
    step: &Step,
) -> Result<(), Obstacle> {
    match step {
        Step::Promote { id, name } => {
            let member = status.members.iter().find(|member| member.id == *id);
            if let Some(fault) = member.and_then(|it| reports::member(it).fault) {
                return Err(passing(&format!("{name} {fault}")));
            }
            cluster.call(pb::MemberPromoteRequest { id: *id }).await?;
        }
        Step::Prefer { region } => drop(cluster.prefer_region(region).await?),
        // The leader does that by itself, so the command need not reach it.
        Step::MoveLeadership { region } => {
            return Err(Obstacle::Passing(Failure::error(format!(
                "no voter in region {region} has become the leader"
            ))));
        }
        Step::Demote { id, .. } => {
            check_demotion(status, *id)?;
            cluster.demote(*id).await?;
        }
    }
    Ok(())
}

/// Voters that cannot commit could not undo the step either. No quorum depends on a faulty voter.
fn check_demotion(status: &RegionStatusResponse, id: u64) -> Result<(), Obstacle> {
    let cluster = reports::cluster(status);
    let is_faulty = cluster.members.iter().any(|it| it.id == id && it.fault.is_some());

    let demoted = cluster.with_voters(|it| it.role == Role::Voter && it.id != id);
    let after = plans::stops::without(&demoted, &[]);
    match is_faulty || after.has_quorum() {
        true => Ok(()),
        false => Err(passing(&format!("the next step would cost the quorum: {after}"))),
    }
}

fn passing(message: &str) -> Obstacle {
    Obstacle::Passing(Failure::error(shown(message.as_bytes()).to_string()))
}
