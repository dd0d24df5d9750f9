//! `repair allow`.

use clap::Subcommand;
use ctl_core::cluster::Context;
use ctl_core::failure::{Exit, Failure};
use ctl_core::output::{Format, print_line};
use metastore_proto::etcdserverpb as pb;
use metastore_proto::metastore::v1::RepairAllowRequest;
use serde_json::json;

use crate::member_argument;
use crate::regions::{self, json_id};

#[derive(Debug, Subcommand)]
pub(crate) enum Repair {
    /// Allows one repair of a member that waits or is down, even if the budget for repairs is used up.
    ///
    /// Check its volume and its release first: the budget stops a rollout that would replace the data of all members.
    Allow {
        /// Its name, or its hexadecimal id.
        #[arg(value_name = "NAME|ID", value_parser = clap::builder::NonEmptyStringValueParser::new())]
        member: String,
    },
}

impl Repair {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let Repair::Allow { member: wanted } = self;
        let output = regions::output(context)?;
        let cluster = context.connect().await?;
        let members = cluster.call(pb::MemberListRequest { linearizable: true }).await?.members;
        let member = member_argument::find(&members, &wanted, |it| it.id, |it| &it.name)
            .map_err(|failure| failure.with_exit(Exit::Error))?;
        // A second request could arrive after the repair has begun, and would allow another one.
        let allowed = cluster.call(RepairAllowRequest { id: member.id }).await;
        allowed.map_err(|failure| match failure.is_unknown_call() {
            true => failure.advise("This member is etcd."),
            false => failure,
        })?;
        match output.format {
            Format::Json => {
                print_line(json!({"id": json_id(output, member.id), "name": member.name}))
            }
            _ => print_line(format_args!(
                "{wanted} may be repaired once beyond the budget, if it needs that now."
            )),
        }
    }
}
