//! `alarm …`, `defrag`, `move-leader`, `downgrade …`.

use std::io::Write as _;
use std::time::Instant;

use clap::{Args, Subcommand};
use metastore_client::Rpc;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::alarm_request::AlarmAction;
use metastore_proto::etcdserverpb::downgrade_request::DowngradeAction;
use metastore_proto::etcdserverpb::maintenance_client::MaintenanceClient;

use super::endpoint::{endpoints, member_status};
use super::member::parse_id;
use super::migrate::FOLLOWING;
use crate::cluster::{Cluster, Context, send};
use crate::duration;
use crate::failure::Failure;
use crate::output::{Format, Output, Text, id, list};

#[derive(Debug, Subcommand)]
pub(crate) enum Alarm {
    /// Prints all alarms.
    List {
        #[arg(hide = true)]
        arguments: Vec<String>,
    },
    /// Ends all alarms, after their cause is gone.
    Disarm {
        #[arg(hide = true)]
        arguments: Vec<String>,
    },
}

impl Alarm {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let (name, arguments) = match &self {
            Alarm::List { arguments } => ("list", arguments),
            Alarm::Disarm { arguments } => ("disarm", arguments),
        };
        if !arguments.is_empty() {
            let message = format!("alarm {name} command accepts no arguments");
            return Err(Failure::arguments(message));
        }
        let output = context.output()?;
        let cluster = context.connect().await?;
        let mut answer = alarms(&cluster).await?;
        if let Alarm::Disarm { .. } = self {
            let active = std::mem::take(&mut answer).alarms;
            if let Some(danger) = active.iter().find_map(danger_of_disarming) {
                context.confirm(danger)?;
            }
            for alarm in active {
                let action = AlarmAction::Deactivate;
                let disarmed = request_alarm(&cluster, action, &alarm).await?;
                answer.alarms.extend(disarmed.alarms);
            }
        }
        print_alarms(output, &answer)
    }
}

/// What cannot be undone after the end of this alarm.
fn danger_of_disarming(alarm: &pb::AlarmMember) -> Option<&'static str> {
    if alarm.alarm == FOLLOWING {
        return Some("This lets a copy take writes, so that it never follows its source again");
    }
    // A cut-over raises this alarm without naming a member.
    (alarm.alarm() == pb::AlarmType::Corrupt && alarm.member_id == 0).then_some(
        "This lets the source of a migration take writes, which the new cluster does not get",
    )
}

/// The alarms of all members.
pub(crate) async fn alarms(cluster: &Cluster) -> Result<pb::AlarmResponse, Failure> {
    request_alarm(cluster, AlarmAction::Get, &pb::AlarmMember::default()).await
}

async fn request_alarm(
    cluster: &Cluster,
    action: AlarmAction,
    alarm: &pb::AlarmMember,
) -> Result<pb::AlarmResponse, Failure> {
    let request =
        pb::AlarmRequest { action: action.into(), member_id: alarm.member_id, alarm: alarm.alarm };
    cluster.call(Rpc::repeatable("Alarm"), request, send!(MaintenanceClient.alarm)).await
}

fn print_alarms(output: Output, answer: &pb::AlarmResponse) -> Result<(), Failure> {
    let mut text = Text::default();
    match output.format {
        Format::Simple => {
            for alarm in &answer.alarms {
                match alarm.member_id {
                    0 => text.line(format_args!("alarm:{}", kind(alarm))),
                    member => text.line(format_args!("memberID:{member} alarm:{}", kind(alarm))),
                }
            }
        }
        Format::Fields => {
            text.header(answer.header.as_ref(), output.hex);
            for alarm in &answer.alarms {
                text.field("MemberID", id(alarm.member_id, output.hex));
                text.field("AlarmType", kind(alarm));
                text.line("");
            }
        }
        _ => return output.message("etcdserverpb.AlarmResponse", answer),
    }
    text.print()
}

/// The name of an alarm, or its number if etcd does not have it.
fn kind(alarm: &pb::AlarmMember) -> String {
    let known = pb::AlarmType::try_from(alarm.alarm);
    known.map_or_else(|_| alarm.alarm.to_string(), |kind| kind.as_str_name().to_owned())
}

/// Gives the unused space of the members in `--endpoints` back to the disk.
#[derive(Args, Debug)]
pub(crate) struct Defrag {
    /// All members of the cluster, instead of those in `--endpoints`.
    #[arg(long)]
    cluster: bool,
}

impl Defrag {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        context.output()?;
        let mut has_failed = false;
        for endpoint in endpoints(context, self.cluster).await? {
            let started = Instant::now();
            let result = defragment(context, &endpoint).await;
            let took = duration::text(started.elapsed());
            match result {
                Ok(()) => {
                    let mut text = Text::default();
                    text.line(format_args!(
                        "Finished defragmenting etcd member[{endpoint}]. took {took}"
                    ));
                    text.print()?;
                }
                Err(failure) => {
                    has_failed = true;
                    let why = failure.message();
                    // Nobody is left to tell if standard error is closed.
                    let _ = writeln!(
                        std::io::stderr(),
                        "Failed to defragment etcd member[{endpoint}]. took {took}. ({why})"
                    );
                }
            }
        }
        if has_failed { Err(Failure::reported()) } else { Ok(()) }
    }
}

pub(crate) async fn defragment(context: &Context, endpoint: &String) -> Result<(), Failure> {
    let cluster = context.connect_to(std::slice::from_ref(endpoint)).await?;
    let (rpc, send) = (Rpc::local("Defragment"), send!(MaintenanceClient.defragment));
    cluster.call(rpc, pb::DefragmentRequest {}, send).await.map(|_| ())
}

/// Gives the leadership to another member. `--endpoints` must contain the leader.
#[derive(Args, Debug)]
pub(crate) struct MoveLeader {
    #[arg(value_name = "MEMBER", add = crate::complete::members())]
    arguments: Vec<String>,
}

impl MoveLeader {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let [target] = self.arguments.as_slice() else {
            return Err(Failure::arguments("move-leader command needs 1 argument"));
        };
        let target_id = parse_id(target).map_err(Failure::arguments)?;
        let output = context.output()?;
        for endpoint in &context.options.endpoints {
            let cluster = context.connect_to(std::slice::from_ref(endpoint)).await?;
            let status = member_status(&cluster).await?;
            let leader = status.leader;
            if status.header.is_none_or(|header| header.member_id != leader) {
                continue;
            }
            let request = pb::MoveLeaderRequest { target_id };
            let (rpc, send) = (Rpc::once("MoveLeader"), send!(MaintenanceClient.move_leader));
            let answer: pb::MoveLeaderResponse = cluster.call(rpc, request, send).await?;
            let line = format!("Leadership transferred from {leader:x} to {target_id:x}");
            return print_answer(output, "etcdserverpb.MoveLeaderResponse", &answer, line);
        }
        let endpoints = list(&context.options.endpoints);
        let failure = Failure::arguments(format!("no leader endpoint given at {endpoints}"));
        Err(failure.advise("`endpoint status --cluster` shows which member leads."))
    }
}

/// Prints an answer that has no fields to show.
pub(crate) fn print_answer(
    output: Output,
    name: &str,
    answer: &impl prost::Message,
    line: String,
) -> Result<(), Failure> {
    match output.format {
        Format::Simple => {
            let mut text = Text::default();
            text.line(line);
            text.print()
        }
        _ => output.message(name, answer),
    }
}

#[derive(Debug, Subcommand)]
pub(crate) enum Downgrade {
    /// Checks whether the cluster can be downgraded to a version, such as 3.6.
    Validate {
        #[arg(value_name = "VERSION")]
        arguments: Vec<String>,
    },
    /// Prepares the cluster for members of an older version.
    Enable {
        #[arg(value_name = "VERSION")]
        arguments: Vec<String>,
    },
    /// Ends a downgrade before the first member was replaced.
    Cancel,
}

impl Downgrade {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let (action, name, version) = match self {
            Downgrade::Validate { arguments } => {
                (DowngradeAction::Validate, "validate", target_version(arguments)?)
            }
            Downgrade::Enable { arguments } => {
                (DowngradeAction::Enable, "enable", target_version(arguments)?)
            }
            Downgrade::Cancel => (DowngradeAction::Cancel, "cancel", String::new()),
        };
        let output = context.output()?;
        let cluster = context.connect().await?;
        let request = pb::DowngradeRequest { action: action.into(), version };
        let (rpc, send) = (Rpc::once("Downgrade"), send!(MaintenanceClient.downgrade));
        let answer: pb::DowngradeResponse = cluster.call(rpc, request, send).await?;
        let line = format!("Downgrade {name} success, cluster version {}", answer.version);
        print_answer(output, "etcdserverpb.DowngradeResponse", &answer, line)
    }
}

fn target_version(arguments: Vec<String>) -> Result<String, Failure> {
    match <[String; 1]>::try_from(arguments) {
        Ok([version]) if version.is_empty() => {
            Err(Failure::arguments("target version not provided"))
        }
        Ok([version]) => Ok(version),
        Err(arguments) if arguments.is_empty() => {
            Err(Failure::arguments("TARGET_VERSION not provided"))
        }
        Err(_) => Err(Failure::arguments("too many arguments")),
    }
}
