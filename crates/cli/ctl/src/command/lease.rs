//! `lease …`: grants, renews and revokes leases.

use std::time::Duration;

use clap::Subcommand;
use ctl_core::cluster::{Cluster, Context};
use ctl_core::failure::{Exit, Failure};
use ctl_core::input::exactly;
use ctl_core::options::{parse_lease_id, seconds};
use ctl_core::output::{Format, Output, Text, json, lease_id, print_line, quoted, shown_bytes};
use metastore_client::Rpc;
use metastore_proto::calls::Method;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::lease_client::LeaseClient;
use tonic::{Response, Status};

/// A lease is renewed this many times while it lasts.
const RENEWALS_PER_TTL: u32 = 3;

#[derive(Debug, Subcommand)]
pub(crate) enum Lease {
    /// Creates a lease that lasts for this many seconds.
    Grant {
        #[arg(value_name = "TTL")]
        arguments: Vec<String>,
    },
    /// Ends a lease and deletes its keys.
    Revoke {
        #[arg(value_name = "LEASE")]
        arguments: Vec<String>,
    },
    /// Prints how long a lease lasts.
    Timetolive {
        #[arg(value_name = "LEASE")]
        arguments: Vec<String>,
        /// Print the keys of the lease.
        #[arg(long)]
        keys: bool,
    },
    /// Prints the ids of all leases.
    List,
    /// Renews a lease until it is interrupted.
    KeepAlive {
        #[arg(value_name = "LEASE")]
        arguments: Vec<String>,
        /// Renew it once.
        #[arg(long)]
        once: bool,
    },
}

impl Lease {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        match self {
            Lease::Grant { arguments } => grant(context, arguments).await,
            Lease::Revoke { arguments } => {
                let id = id(arguments, "lease revoke command needs 1 argument")?;
                revoke(context, id).await
            }
            Lease::Timetolive { arguments, keys } => {
                let id = id(arguments, "lease timetolive command needs lease ID as argument")?;
                time_to_live(context, id, keys).await
            }
            Lease::List => leases(context).await,
            Lease::KeepAlive { arguments, once } => {
                let id = id(arguments, "lease keep-alive command needs lease ID as argument")?;
                keep_alive(context, id, once).await
            }
        }
    }
}

fn id(arguments: Vec<String>, usage: &str) -> Result<i64, Failure> {
    let [id] =
        exactly(arguments, usage).map_err(|failure| failure.advise("Name the id of the lease."))?;
    parse_lease_id(&id).map_err(|error| {
        Failure::arguments(format!("bad lease ID arg ({error}), expecting ID in Hex"))
    })
}

async fn grant(context: &Context, arguments: Vec<String>) -> Result<(), Failure> {
    let [ttl] = exactly(arguments, "lease grant command needs TTL argument")?;
    let ttl = seconds(&ttl).map_err(|error| {
        Failure::arguments(format!("bad TTL ({error})"))
            .advise("Write seconds, or a duration such as 5m, 12h or 30d.")
    })?;
    let (output, cluster) = (context.output()?, context.connect().await?);
    let answer = cluster.call(pb::LeaseGrantRequest { ttl, id: 0 }).await;
    let answer = answer
        .map_err(|failure| failure.map_message(|why| format!("failed to grant lease ({why})")))?;
    let (id, ttl) = (answer.id, answer.ttl);
    if output.format == Format::Json {
        let error = json::string(&answer.error);
        return print_json(answer.header, format!(r#""ID":{id},"TTL":{ttl},"Error":{error}"#));
    }
    let line = format!("lease {id:016x} granted with TTL({ttl}s)");
    output.answer(&answer, |text| text.line(line), |text| add_fields(text, output, id, ttl))
}

/// In JSON, the fields of the header and those of the answer are one object.
fn print_json(header: Option<pb::ResponseHeader>, fields: String) -> Result<(), Failure> {
    print_line(format_args!("{{{}{fields}}}", json::flat_header(header)))
}

fn add_fields(text: &mut Text, output: Output, id: i64, ttl: i64) {
    text.field("ID", lease_id(id, output.hex));
    text.field("TTL", ttl);
}

async fn revoke(context: &Context, id: i64) -> Result<(), Failure> {
    let output = context.output()?;
    context.confirm(&format!("This deletes the lease {id:016x} and its keys"))?;
    let answer = context.connect().await?.call(pb::LeaseRevokeRequest { id }).await;
    let answer = answer
        .map_err(|failure| failure.map_message(|why| format!("failed to revoke lease ({why})")))?;
    output.answer(&answer, |text| text.line(format_args!("lease {id:016x} revoked")), |_| ())
}

async fn time_to_live(context: &Context, id: i64, keys: bool) -> Result<(), Failure> {
    let (output, cluster) = (context.output()?, context.connect().await?);
    let answer = cluster.call(pb::LeaseTimeToLiveRequest { id, keys }).await;
    let answer = answer.map_err(|failure| failure.with_exit(Exit::BadConnection))?;
    let (id, ttl, granted) = (answer.id, answer.ttl, answer.granted_ttl);
    if output.format == Format::Json {
        let keys = json::array(answer.keys.iter().map(|key| json::bytes(key)));
        let fields = format!(r#""id":{id},"ttl":{ttl},"granted-ttl":{granted},"keys":{keys}"#);
        return print_json(answer.header, fields);
    }
    let attached: Vec<_> = answer.keys.iter().map(|key| shown_bytes(key)).collect();
    let attached = [b", attached keys([", &attached.join(&b' ')[..], b"])"].concat();
    let line = match (granted, ttl) {
        (0, -1) => format!("lease {id:016x} already expired").into_bytes(),
        _ => {
            let times = format!("lease {id:016x} granted with TTL({granted}s), remaining({ttl}s)");
            [times.as_bytes(), if keys { &attached } else { b"" }].concat()
        }
    };
    let fields = |text: &mut Text| {
        add_fields(text, output, id, ttl);
        text.field("GrantedTTL", granted);
        answer.keys.iter().for_each(|key| text.field("Key", quoted(key)));
    };
    output.answer(&answer, |text| text.bytes(&line), fields)
}

async fn leases(context: &Context) -> Result<(), Failure> {
    let (output, cluster) = (context.output()?, context.connect().await?);
    let answer = cluster.call(pb::LeaseLeasesRequest {}).await;
    let answer = answer.map_err(|failure| failure.with_exit(Exit::BadConnection))?;
    let ids = || answer.leases.iter().map(|lease| lease.id);
    if output.format == Format::Json {
        let ids: Vec<String> = ids().map(|id| format!(r#"{{"id":{id}}}"#)).collect();
        return print_json(answer.header, format!(r#""leases":[{}]"#, ids.join(",")));
    }
    let simple = |text: &mut Text| {
        text.line(format_args!("found {} leases", answer.leases.len()));
        ids().for_each(|id| text.line(format_args!("{id:016x}")));
    };
    let fields = |text: &mut Text| ids().for_each(|id| text.field("ID", lease_id(id, output.hex)));
    output.answer(&answer, simple, fields)
}

async fn keep_alive(context: &Context, id: i64, once: bool) -> Result<(), Failure> {
    let (output, cluster) = (context.output()?, context.connect().await?);
    loop {
        let answer = renew(&cluster, id).await?;
        let ttl = answer.ttl;
        if ttl <= 0 {
            break;
        }
        if output.format == Format::Json {
            print_json(answer.header, format!(r#""ID":{id},"TTL":{ttl}"#))?;
        } else {
            let line = format!("lease {id:016x} keepalived with TTL({ttl})");
            output.answer(
                &answer,
                |text| text.line(line),
                |text| add_fields(text, output, id, ttl),
            )?;
        }
        // Several messages of protobuf could not be told apart.
        if once || output.format == Format::Protobuf {
            return Ok(());
        }
        tokio::time::sleep(Duration::from_secs(ttl.unsigned_abs()) / RENEWALS_PER_TTL).await;
    }
    match output.format {
        _ if once => {
            Err(Failure::new(Exit::BadConnection, "etcdserver: requested lease not found"))
        }
        Format::Simple => print_line(format_args!("lease {id:016x} expired or revoked.")),
        _ => Ok(()),
    }
}

async fn renew(cluster: &Cluster, id: i64) -> Result<pb::LeaseKeepAliveResponse, Failure> {
    let request = pb::LeaseKeepAliveRequest { id };
    let send = |channel, request: tonic::Request<pb::LeaseKeepAliveRequest>| async move {
        let request = request.map(|message| futures_util::stream::iter([message]));
        let mut answers = LeaseClient::new(channel).lease_keep_alive(request).await?.into_inner();
        let answer = answers.message().await?;
        answer.map(Response::new).ok_or_else(|| Status::unavailable("the stream has ended"))
    };
    let answer = cluster.call_with(Rpc::of(Method::LeaseKeepAlive), request, send).await;
    answer.map_err(|failure| failure.with_exit(Exit::BadConnection))
}
