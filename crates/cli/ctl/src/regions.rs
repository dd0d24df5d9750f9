//! How the commands about regions find a member that responds, and show the members in its response.

use std::collections::BTreeSet;
use std::time::Duration;

use ctl_core::cluster::{Cluster, Context};
use ctl_core::failure::Failure;
use ctl_core::join::join_all;
use ctl_core::output::{Format, Output, Table, print_line, shown};
use futures_util::future::select_ok;
use metastore_proto::metastore::v1 as own_pb;
use metastore_proto::metastore::v1::region_member::Role;
use serde_json::{Value, json};
use tokio::time::timeout;

/// A member waits for the others, of which some may be lost. `--command-timeout` can allow more.
pub(crate) const SURVEY_TIMEOUT_MIN: Duration = Duration::from_secs(10);

/// An advertised URL may lead nowhere from this machine.
const OTHER_STATUS_WAIT_MAX: Duration = Duration::from_secs(5);

/// Asks all endpoints at once, because after a disaster most may hang. Returns the first that succeeds, with its response.
pub(crate) async fn first_response<T>(
    context: &Context,
    ask: impl AsyncFn(&Cluster) -> Result<T, Failure>,
) -> Result<(String, T), Failure> {
    let context = &context.waiting_at_least(SURVEY_TIMEOUT_MIN);
    let refusal = parking_lot::Mutex::new(None);
    let ask_one = async |endpoint: &String| {
        let cluster = context.unchecked(endpoint)?;
        let response = ask(&cluster).await.inspect_err(|failure| {
            if !failure.is_temporary() {
                *refusal.lock() = Some(failure.clone());
            }
        })?;
        Ok::<_, Failure>((endpoint.clone(), response))
    };
    if context.options.endpoints.is_empty() {
        return Err(Failure::arguments("no endpoints given"));
    }
    let first =
        select_ok(context.options.endpoints.iter().map(|endpoint| Box::pin(ask_one(endpoint))))
            .await;
    // The reason of a member says more than the silence of another.
    first.map(|(found, _)| found).map_err(|last| refusal.lock().take().unwrap_or(last))
}

/// A member of 0.4.0 drops what newer members report about their health, so this asks one of those
/// instead. If none responds, it returns the same status with a warning.
pub(crate) async fn with_health(
    context: &Context,
    mut status: own_pb::RegionStatusResponse,
) -> Result<own_pb::RegionStatusResponse, Failure> {
    let has_health = |status: &own_pb::RegionStatusResponse| {
        status.members.iter().any(|it| it.progress.as_ref().is_some_and(|it| it.health.is_some()))
    };
    if status.members.is_empty() || has_health(&status) {
        return Ok(status);
    }

    let (context, credentials) = context.without_login()?;
    let ids = |status: &own_pb::RegionStatusResponse| {
        status.members.iter().map(|it| it.id).collect::<BTreeSet<u64>>()
    };
    let ask = async |url: &String| {
        let cluster = context.unchecked(url).ok()?;
        timeout(OTHER_STATUS_WAIT_MAX, cluster.region_status(credentials.clone())).await.ok()?.ok()
    };

    let responding = status.members.iter().filter(|it| it.progress.is_some());
    let others = join_all(responding.flat_map(|it| &it.client_urls).map(ask)).await;
    let newer = others.into_iter().flatten().find(|it| has_health(it) && ids(it) == ids(&status));

    status.warnings.push("an older release leaves the connections and the disks unchecked".into());
    Ok(newer.unwrap_or(status))
}

/// The formats of the commands about regions.
pub(crate) fn output(context: &Context) -> Result<Output, Failure> {
    let output = context.output()?;
    let is_known = matches!(output.format, Format::Simple | Format::Table | Format::Json);
    if is_known { Ok(output) } else { Err(output.unsupported()) }
}

/// Its name, or its id if it has not started yet.
pub(crate) fn name(member: &own_pb::RegionMember) -> String {
    if member.name.is_empty() {
        format!("{:x}", member.id)
    } else {
        shown(member.name.as_bytes()).to_string()
    }
}

pub(crate) fn region(member: &own_pb::RegionMember) -> String {
    if member.region.is_empty() {
        "-".to_owned()
    } else {
        shown(member.region.as_bytes()).to_string()
    }
}

pub(crate) fn role(member: &own_pb::RegionMember) -> &'static str {
    match member.role() {
        Role::Voter => "voter",
        Role::Standby => "standby",
        Role::Learner => "learner",
    }
}

pub(crate) fn seconds(ms: u64) -> String {
    format!("{:.1} s", Duration::from_millis(ms).as_secs_f64())
}

/// The members by region and name.
pub(crate) fn sorted(members: &[own_pb::RegionMember]) -> Vec<&own_pb::RegionMember> {
    let mut members: Vec<_> = members.iter().collect();
    members.sort_by_key(|member| (&member.region, &member.name));
    members
}

/// People need the names of the columns, so the format `simple` has them too.
pub(crate) fn print_report(
    table: &Table,
    sentences: &[String],
    warnings: &[String],
) -> Result<(), Failure> {
    let warnings = warnings.iter().map(|warning| format!("Warning: {warning}"));
    let lines: Vec<String> = sentences
        .iter()
        .cloned()
        .chain(warnings)
        .map(|line| shown(line.as_bytes()).to_string())
        .collect();
    print_line(table.framed() + &lines.join("\n"))
}

pub(crate) fn json_id(output: Output, id: u64) -> Value {
    if output.hex { json!(format!("{id:x}")) } else { json!(id) }
}

pub(crate) fn json_members(output: Output, members: &[own_pb::RegionMember]) -> Value {
    let catch_up = |it: own_pb::CatchUp| {
        json!({
            "phase": it.phase().as_str_name().to_lowercase(),
            "done_bytes": it.done_bytes,
            "total_bytes": it.total_bytes,
            "entries_behind": it.entries_behind,
        })
    };
    let progress = |it: &own_pb::MemberProgress| {
        let round_trips = it.round_trips_us.iter().map(|(id, us)| (format!("{id:x}"), json!(us)));
        json!({
            "revision": it.revision,
            "lag_revisions": it.lag_revisions,
            "lag_ms": it.lag_ms,
            "leaderless_ms": it.leaderless_ms,
            "last_index": it.last_index,
            "last_term": it.last_term,
            "round_trips_us": Value::Object(round_trips.collect()),
            "catch_up": it.catch_up.map(catch_up),
        })
    };
    let member = |it: &own_pb::RegionMember| {
        json!({
            "id": json_id(output, it.id),
            "name": it.name,
            "region": it.region,
            "role": role(it),
            "client_urls": it.client_urls,
            "progress": it.progress.as_ref().map(progress),
        })
    };
    sorted(members).into_iter().map(member).collect()
}
