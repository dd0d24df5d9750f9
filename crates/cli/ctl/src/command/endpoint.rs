//! `endpoint …`: single members, each of which is asked directly.

use std::time::Instant;

use clap::{Args, Subcommand};
use conventions::duration;
use ctl_core::calls::Call;
use ctl_core::cluster::Context;
use ctl_core::failure::Failure;
use ctl_core::join::join_all;
use ctl_core::options::integer;
use ctl_core::output::{Format, Output, Table, Text, json, list, print_line, quoted, say, size};
use metastore_proto::etcdserverpb as pb;

#[derive(Args, Debug)]
pub(crate) struct Endpoint {
    /// All members of the cluster, instead of those in `--endpoints`.
    #[arg(long, global = true)]
    cluster: bool,
    #[command(subcommand)]
    command: EndpointCommand,
}

#[derive(Debug, Subcommand)]
enum EndpointCommand {
    /// Checks whether each member can write.
    Health,
    /// Prints version, size, role and raft state of each member.
    Status,
    /// Prints a hash of the data of each member. At the same revision, all hashes must be equal.
    Hashkv {
        /// Hash the history up to this revision.
        #[arg(long, value_parser = integer, default_value = "0", hide_default_value = true)]
        rev: i64,
    },
}

impl Endpoint {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let output = context.output()?;
        let endpoints = context.endpoints(self.cluster).await?;
        match self.command {
            EndpointCommand::Health => health(context, output, &endpoints).await,
            EndpointCommand::Status => {
                let request = pb::StatusRequest {};
                let (rows, failure) =
                    ask_each(context, &endpoints, "status", request, status).await;
                print(output, &STATUS_COLUMNS, rows)?;
                failure.map_or(Ok(()), |last| Err(Failure::reported().advise_on_tls([&last])))
            }
            EndpointCommand::Hashkv { rev } => {
                let request = pb::HashKvRequest { revision: rev };
                let (rows, failure) = ask_each(context, &endpoints, "hash", request, hash).await;
                print(output, &["endpoint", "hash", "hash revision"], rows)?;
                failure.map_or(Ok(()), Err)
            }
        }
    }
}

/// The answer of one endpoint, in each format.
struct Row {
    cells: Vec<String>,
    json: String,
    fields: Text,
}

fn print(output: Output, columns: &[&'static str], rows: Vec<Row>) -> Result<(), Failure> {
    let mut rows = rows.into_iter();
    match output.format {
        Format::Json => print_line(json::array(rows.map(|row| row.json))),
        Format::Fields => rows.try_for_each(|row| row.fields.print().and_then(|()| print_line(""))),
        _ => {
            let rows = rows.map(|row| row.cells).collect();
            output.table(&Table { columns: columns.to_vec(), rows })
        }
    }
}

async fn health(context: &Context, output: Output, endpoints: &[String]) -> Result<(), Failure> {
    let all = endpoints.iter().map(async |endpoint| {
        let started = Instant::now();
        let failure = check(context, endpoint).await.err();
        Health { endpoint: endpoint.clone(), took: duration::text(started.elapsed()), failure }
    });
    let all = join_all(all).await;
    match output.format {
        Format::Simple => all.iter().try_for_each(Health::print_simple)?,
        Format::Json if all.is_empty() => print_line("[]")?,
        _ => {
            let rows = all.iter().map(Health::row).collect();
            print(output, &["endpoint", "health", "took", "error"], rows)?;
        }
    }

    let failures: Vec<&Failure> = all.iter().filter_map(|health| health.failure.as_ref()).collect();
    match failures.is_empty() {
        true => Ok(()),
        false => Err(Failure::error("unhealthy cluster").advise_on_tls(failures)),
    }
}

/// Reads a key and the alarms.
async fn check(context: &Context, endpoint: &str) -> Result<(), Failure> {
    let cluster = context.connect_one(endpoint).await?;
    cluster.check_read().await?;
    let alarms = cluster.call(pb::AlarmRequest::default()).await;
    let alarms = alarms.map_err(|_| Failure::error("Unable to fetch the alarm list"))?.alarms;
    if alarms.is_empty() {
        return Ok(());
    }
    let names = alarms.iter().map(|alarm| match alarm.alarm() {
        pb::AlarmType::Nospace => "NOSPACE ",
        pb::AlarmType::Corrupt => "CORRUPT ",
        pb::AlarmType::None => "UNKNOWN ",
    });
    Err(Failure::error(format!("Active Alarm(s): {}", names.collect::<String>())))
}

struct Health {
    endpoint: String,
    took: String,
    /// Why it is not healthy.
    failure: Option<Failure>,
}

impl Health {
    fn print_simple(&self) -> Result<(), Failure> {
        let Health { endpoint, took, failure } = self;
        let Some(error) = failure.as_ref().map(Failure::message) else {
            let proof = "successfully committed proposal";
            return print_line(format_args!("{endpoint} is healthy: {proof}: took = {took}"));
        };
        say(format_args!("{endpoint} is unhealthy: failed to commit proposal: {error}"));
        Ok(())
    }

    fn row(&self) -> Row {
        let is_healthy = self.failure.is_none();
        let error = self.failure.as_ref().map_or("", Failure::message);
        let cells =
            [self.endpoint.as_str(), &is_healthy.to_string(), &self.took, error].map(str::to_owned);
        let mut fields = Text::default();
        fields.field("Endpoint", quoted(self.endpoint.as_bytes()));
        fields.field("Health", is_healthy);
        fields.field("Took", &self.took);
        fields.field("Error", error);
        let [endpoint, took, error] = [self.endpoint.as_str(), &self.took, error].map(json::string);
        let error = if is_healthy { String::new() } else { format!(r#","error":{error}"#) };
        let json =
            format!(r#"{{"endpoint":{endpoint},"health":{is_healthy},"took":{took}{error}}}"#);
        Row { cells: cells.into(), json, fields }
    }
}

/// Asks one endpoint after the other, and prints failures. Returns the last one.
async fn ask_each<M: Call>(
    context: &Context,
    endpoints: &[String],
    what: &str,
    request: M,
    row: fn(&str, &M::Response, bool) -> Row,
) -> (Vec<Row>, Option<Failure>) {
    let (mut rows, mut last) = (Vec::new(), None);
    for endpoint in endpoints {
        match context.call_one(endpoint, request.clone()).await {
            Ok(answer) => rows.push(row(endpoint, &answer, context.options.hex)),
            Err(failure) => {
                let why = failure.message();
                say(format_args!("Failed to get the {what} of endpoint {endpoint} ({why})"));
                last = Some(failure);
            }
        }
    }
    (rows, last)
}

const STATUS_COLUMNS: [&str; 16] = [
    "endpoint",
    "ID",
    "version",
    "storage version",
    "db size",
    "in use",
    "percentage not in use",
    "quota",
    "is leader",
    "is learner",
    "raft term",
    "raft index",
    "raft applied index",
    "errors",
    "downgrade target version",
    "downgrade enabled",
];

fn status(endpoint: &str, status: &pb::StatusResponse, hex: bool) -> Row {
    let member = status.header.as_ref().map_or(0, |header| header.member_id);
    let bytes = |bytes: i64| size(u64::try_from(bytes).unwrap_or(0));
    let unused = 100 - status.db_size_in_use * 100 / status.db_size.max(1);
    let downgrade = status.downgrade_info.clone().unwrap_or_default();
    let cells = vec![
        endpoint.to_owned(),
        format!("{member:x}"),
        status.version.clone(),
        status.storage_version.clone(),
        bytes(status.db_size),
        bytes(status.db_size_in_use),
        format!("{unused}%"),
        bytes(status.db_size_quota),
        (status.leader == member).to_string(),
        status.is_learner.to_string(),
        status.raft_term.to_string(),
        status.raft_index.to_string(),
        status.raft_applied_index.to_string(),
        status.errors.join(", "),
        downgrade.target_version.clone(),
        downgrade.enabled.to_string(),
    ];
    let mut fields = Text::default();
    fields.header(status.header.as_ref(), hex);
    fields.field("Version", quoted(status.version.as_bytes()));
    fields.field("StorageVersion", quoted(status.storage_version.as_bytes()));
    fields.field("DBSize", status.db_size);
    fields.field("DBSizeInUse", status.db_size_in_use);
    fields.field("DBSizeQuota", status.db_size_quota);
    fields.field("Leader", status.leader);
    fields.field("IsLearner", status.is_learner);
    fields.field("RaftIndex", status.raft_index);
    fields.field("RaftAppliedIndex", status.raft_applied_index);
    fields.field("Errors", list(&status.errors));
    fields.field("Endpoint", quoted(endpoint.as_bytes()));
    fields.field("DowngradeTargetVersion", quoted(downgrade.target_version.as_bytes()));
    fields.field("DowngradeEnabled", downgrade.enabled);
    let (endpoint, status) = (json::string(endpoint), json::message(status, false));
    Row { cells, json: format!(r#"{{"Endpoint":{endpoint},"Status":{status}}}"#), fields }
}

fn hash(endpoint: &str, hash: &pb::HashKvResponse, hex: bool) -> Row {
    let cells = vec![endpoint.to_owned(), hash.hash.to_string(), hash.hash_revision.to_string()];
    let mut fields = Text::default();
    fields.header(hash.header.as_ref(), hex);
    fields.field("Endpoint", quoted(endpoint.as_bytes()));
    fields.field("Hash", hash.hash);
    fields.field("HashRevision", hash.hash_revision);
    let (endpoint, hash) = (json::string(endpoint), json::message(hash, false));
    Row { cells, json: format!(r#"{{"Endpoint":{endpoint},"HashKV":{hash}}}"#), fields }
}
