//! `region status`, `region prefer`, `region switch`.

mod steps;
mod switch;

use std::collections::BTreeMap;

use clap::Subcommand;
use conventions::size;
use ctl_core::cluster::Context;
use ctl_core::failure::Failure;
use ctl_core::output::{Format, Output, Table, print_line};
use metastore_proto::metastore::v1::catch_up::Phase;
use metastore_proto::metastore::v1::{MemberProgress, RegionMember, RegionStatusResponse};
use serde_json::json;

use crate::regions::{self, first_response, json_id, json_members, print_report};

#[derive(Debug, Subcommand)]
pub(crate) enum Region {
    /// Prints the members with their regions, roles, lag and round trips, and which failures the cluster survives.
    Status,
    /// Keeps the leadership in a region, whenever a healthy voter is there.
    Prefer {
        #[arg(value_name = "REGION", required_unless_present = "none", value_parser = clap::builder::NonEmptyStringValueParser::new())]
        region: Option<String>,
        /// Prefer no region.
        #[arg(long, conflicts_with = "region")]
        none: bool,
    },
    Switch(switch::Switch),
}

impl Region {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let output = regions::output(context)?;
        match self {
            Region::Status => {
                let context = &context.with_password_asked()?;
                let (anonymous, credentials) = context.without_login()?;
                let ask = first_response(&anonymous, async |cluster| {
                    cluster.region_status(credentials.clone()).await
                });
                print_status(output, &regions::with_health(context, ask.await?.1).await?)
            }
            Region::Prefer { region, .. } => {
                let region = region.unwrap_or_default();
                context.connect().await?.prefer_region(&region).await?;
                match (output.format, region.as_str()) {
                    (Format::Json, _) => print_line(json!({"preferred_region": region})),
                    (_, "") => print_line("No region is preferred."),
                    _ => print_line(format_args!(
                        "The leadership returns to {region} whenever a healthy voter is there."
                    )),
                }
            }
            Region::Switch(switch) => switch.run(context, output).await,
        }
    }
}

fn print_status(output: Output, status: &RegionStatusResponse) -> Result<(), Failure> {
    let RegionStatusResponse {
        members, leader, preferred_region, epoch, survives, warnings, ..
    } = status;
    if output.format == Format::Json {
        return print_line(json!({
            "members": json_members(output, members),
            "leader": json_id(output, *leader),
            "preferred_region": preferred_region,
            "epoch": epoch,
            "survives": survives,
            "warnings": warnings,
        }));
    }
    let row = |member: &RegionMember| {
        let role = if member.id == *leader { "leader" } else { regions::role(member) };
        let progress = match &member.progress {
            Some(it) => {
                let lag = it.lag_ms.map_or("unknown".to_owned(), regions::seconds);
                [it.lag_revisions.to_string(), lag, round_trips(it, members)]
            }
            None => ["-", "no response", "-"].map(str::to_owned),
        };
        let who = [
            regions::region(member),
            regions::name(member),
            format!("{:x}", member.id),
            role.to_owned(),
        ];
        who.into_iter().chain(progress).collect()
    };
    let columns = vec!["Region", "Name", "ID", "Role", "Lag (revisions)", "Lag", "Round trips"];
    let table = Table { columns, rows: regions::sorted(members).into_iter().map(row).collect() };
    let mut sentences = vec![survives.clone()];
    sentences.extend(
        (!preferred_region.is_empty())
            .then(|| format!("The preferred region is {preferred_region}.")),
    );
    sentences.extend((*epoch > 0).then(|| format!("The cluster is in epoch {epoch}.")));
    sentences.extend(regions::sorted(members).into_iter().filter_map(catch_up));
    print_report(&table, &sentences, warnings)
}

/// A sentence about a member that is catching up.
fn catch_up(member: &RegionMember) -> Option<String> {
    let it = member.progress.as_ref()?.catch_up?;
    let bytes = match it.total_bytes {
        0 => size(it.done_bytes),
        total_bytes => format!("{} of {}", size(it.done_bytes), size(total_bytes)),
    };
    let phase = match it.phase() {
        Phase::Receiving => format!("receiving a snapshot ({bytes})"),
        Phase::Installing => format!("installing a snapshot ({bytes})"),
        Phase::Log => "applying the log".to_owned(),
    };
    let unit = if it.entries_behind == 1 { "entry" } else { "entries" };
    Some(format!(
        "{} is {phase}, and is {} {unit} behind.",
        regions::name(member),
        it.entries_behind
    ))
}

/// The shortest round trip to each region.
fn round_trips(progress: &MemberProgress, members: &[RegionMember]) -> String {
    let mut shortest_us = BTreeMap::<&str, u64>::new();
    for member in members {
        if let Some(&us) = progress.round_trips_us.get(&member.id) {
            shortest_us
                .entry(&member.region)
                .and_modify(|known| *known = us.min(*known))
                .or_insert(us);
        }
    }
    let texts = shortest_us.iter().map(|(region, us)| {
        format!("{region} {:.1} ms", *us as f64 / 1000.0).trim_start().to_owned()
    });
    texts.collect::<Vec<_>>().join(", ")
}
