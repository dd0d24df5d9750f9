//! `alarm …`, `defrag`, `move-leader`, `downgrade …`.

use std::convert::identity;
use std::time::Instant;

use clap::{Args, Subcommand};
use conventions::duration;
use ctl_core::cluster::Context;
use ctl_core::failure::Failure;
use ctl_core::input::exactly;
use ctl_core::output::{Output, Text, id, list, print_json, print_line, say};
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::alarm_request::AlarmAction;
use metastore_proto::etcdserverpb::downgrade_request::DowngradeAction;
use migrate::FOLLOWING;
use serde_json::json;

use crate::member_argument;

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
        let mut answer = cluster.call(pb::AlarmRequest::default()).await?;
        if let Alarm::Disarm { .. } = self {
            let active = std::mem::take(&mut answer).alarms;
            if let Some(danger) = active.iter().find_map(danger_of_disarming) {
                context.confirm(danger)?;
            }
            for pb::AlarmMember { member_id, alarm } in active {
                let action = AlarmAction::Deactivate.into();
                let disarmed = cluster.call(pb::AlarmRequest { action, member_id, alarm }).await?;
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

fn print_alarms(output: Output, answer: &pb::AlarmResponse) -> Result<(), Failure> {
    let simple = |text: &mut Text| {
        for alarm in &answer.alarms {
            match alarm.member_id {
                0 => text.line(format_args!("alarm:{}", kind(alarm))),
                member => text.line(format_args!("memberID:{member} alarm:{}", kind(alarm))),
            }
        }
    };
    output.answer(answer, simple, |text| {
        for alarm in &answer.alarms {
            text.field("MemberID", id(alarm.member_id, output.hex));
            text.field("AlarmType", kind(alarm));
            text.line("");
        }
    })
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
        let mut failures = Vec::new();
        for endpoint in context.endpoints(self.cluster).await? {
            let started = Instant::now();
            let result = context.call_one(&endpoint, pb::DefragmentRequest {}).await;
            let member =
                format!("etcd member[{endpoint}]. took {}", duration::text(started.elapsed()));
            match result {
                Ok(_) if context.adds_json() => {
                    print_json(
                        &json!({"endpoint": endpoint, "seconds": started.elapsed().as_secs_f64()}),
                    )?;
                }
                Ok(_) => print_line(format_args!("Finished defragmenting {member}"))?,
                Err(failure) => {
                    say(format_args!("Failed to defragment {member}. ({})", failure.message()));
                    failures.push(failure);
                }
            }
        }
        if failures.is_empty() { Ok(()) } else { Err(Failure::reported().advise_on_tls(&failures)) }
    }
}

/// Gives the leadership to another member. `--endpoints` must contain the leader.
#[derive(Args, Debug)]
pub(crate) struct MoveLeader {
    /// Its name, or its hexadecimal id.
    #[arg(value_name = "MEMBER", add = crate::complete::members())]
    arguments: Vec<String>,
}

impl MoveLeader {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let [target] = exactly(self.arguments, "move-leader command needs 1 argument")
            .map_err(|failure| failure.advise("Name the member that should lead."))?;
        let output = context.output()?;
        for endpoint in &context.options.endpoints {
            let cluster = context.connect_one(endpoint).await?;
            let status = cluster.call(pb::StatusRequest {}).await?;
            let leader = status.leader;
            if status.header.is_none_or(|header| header.member_id != leader) {
                continue;
            }
            let target_id = member_argument::resolve(context, &cluster, &target, identity).await?;
            let answer = cluster.call(pb::MoveLeaderRequest { target_id }).await?;
            let line = format!("Leadership transferred from {leader:x} to {target_id:x}");
            return output.line(&answer, line);
        }
        let endpoints = list(&context.options.endpoints);
        let failure = Failure::arguments(format!("no leader endpoint given at {endpoints}"));
        Err(failure.advise("`endpoint status --cluster` shows which member leads."))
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
                (DowngradeAction::Validate, "validate", target_version(&arguments)?)
            }
            Downgrade::Enable { arguments } => {
                (DowngradeAction::Enable, "enable", target_version(&arguments)?)
            }
            Downgrade::Cancel => (DowngradeAction::Cancel, "cancel", String::new()),
        };
        let output = context.output()?;
        let answer = context.call(pb::DowngradeRequest { action: action.into(), version }).await?;
        let line = format!("Downgrade {name} success, cluster version {}", answer.version);
        output.line(&answer, line)
    }
}

fn target_version(arguments: &[String]) -> Result<String, Failure> {
    match arguments {
        [] => Err(Failure::arguments("TARGET_VERSION not provided")),
        [version] if version.is_empty() => Err(Failure::arguments("target version not provided")),
        [version] => Ok(version.clone()),
        _ => Err(Failure::arguments("too many arguments")),
    }
}
