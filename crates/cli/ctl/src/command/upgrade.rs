//! `upgrade status`, `upgrade finalize`.

use clap::Subcommand;
use ctl_core::cluster::{Cluster, Context};
use ctl_core::failure::Failure;
use ctl_core::output::{Format, Output, Table, print_line};
use metastore_proto::metastore::v1 as own_pb;
use serde_json::json;

#[derive(Debug, Subcommand)]
pub(crate) enum Upgrade {
    /// Prints the active format level, and the highest one that each member reads.
    Status,
    /// Activates the highest format level that all members read. Older releases cannot run the cluster afterwards.
    Finalize,
}

impl Upgrade {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let output = context.output()?;
        if !matches!(output.format, Format::Simple | Format::Table | Format::Json) {
            return Err(output.unsupported());
        }
        let (cluster, mut status) = find_member(context).await?;
        let level_before = status.active_level;
        if let Upgrade::Finalize = self {
            if status.available_level > 0 {
                let level = status.available_level;
                context.confirm(&format!("This activates format level {level}, and rules out a rollback to an older release"))?;
            }
            status = cluster.call(own_pb::UpgradeFinalizeRequest {}).await?;
        }
        print(output, &status, level_before)
    }
}

/// The first endpoint that tells the levels, and its response. During an upgrade, some members are down or lack the service.
async fn find_member(context: &Context) -> Result<(Cluster, own_pb::UpgradeResponse), Failure> {
    let mut failed = Failure::arguments("no endpoints given");
    for endpoint in &context.options.endpoints {
        let ask = async {
            let cluster = context.connect_one(endpoint).await?;
            let status = cluster.call(own_pb::UpgradeStatusRequest {}).await?;
            Ok::<_, Failure>((cluster, status))
        };
        match ask.await {
            Ok(found) => return Ok(found),
            Err(failure) => failed = failure,
        }
    }
    if failed.is_unknown_call() {
        return Err(failed.advise("This member is etcd. Ask a member that runs MetaStore."));
    }
    Err(failed)
}

/// A cluster rises to this level without `upgrade finalize`.
const AUTOMATIC_LEVEL: u64 = 5;

fn print(
    output: Output,
    status: &own_pb::UpgradeResponse,
    level_before: u64,
) -> Result<(), Failure> {
    let own_pb::UpgradeResponse { active_level, members, available_level, obstacle, .. } = status;
    if output.format == Format::Json {
        let member = |member: &own_pb::MemberLevel| {
            let id = if output.hex { json!(format!("{:x}", member.id)) } else { json!(member.id) };
            json!({"id": id, "name": member.name, "highest_level": member.highest_level})
        };
        return print_line(json!({
            "active_level": active_level,
            "available_level": available_level,
            "obstacle": obstacle,
            "members": members.iter().map(member).collect::<Vec<_>>(),
        }));
    }
    let rows = members.iter().map(|member| {
        let level = match member.highest_level {
            0 => "no response".to_owned(),
            level => format!("reads up to level {level}"),
        };
        vec![format!("{:x}", member.id), member.name.clone(), level]
    });
    output.table(&Table { columns: vec!["ID", "NAME", "FORMAT LEVELS"], rows: rows.collect() })?;
    let next = match (available_level, obstacle.as_str()) {
        _ if *active_level > level_before => "The upgrade is finalized.".to_owned(),
        _ if *active_level < AUTOMATIC_LEVEL => {
            format!("Level {AUTOMATIC_LEVEL} is activated once all members respond.")
        }
        (0, "") => "There is nothing to finalize.".to_owned(),
        (0, obstacle) => format!("The upgrade cannot be finalized: {obstacle}."),
        (level, _) => format!("`upgrade finalize` activates level {level}."),
    };
    print_line(format_args!("Format level {active_level} is active. {next}"))
}
