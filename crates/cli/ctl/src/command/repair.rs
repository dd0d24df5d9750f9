//! `repair allow`.

use clap::Subcommand;
use ctl_core::cluster::Context;
use ctl_core::failure::Failure;
use ctl_core::output::{Format, print_line};
use metastore_proto::etcdserverpb as pb;
use metastore_proto::metastore::v1::RepairAllowRequest;
use serde_json::json;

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
        let member = find(&members, &wanted)?;
        // A second request could arrive after the repair has begun, and would allow another one.
        let allowed = cluster.call(RepairAllowRequest { id: member.id }).await;
        allowed.map_err(|failure| match failure.message().contains("unknown service") {
            true => failure.advise("This member is etcd, or a MetaStore without automatic repair."),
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

fn find<'a>(members: &'a [pb::Member], wanted: &str) -> Result<&'a pb::Member, Failure> {
    let id = u64::from_str_radix(wanted, 16).ok();
    let mut found = members.iter().filter(|it| it.name == wanted || Some(it.id) == id);
    let problem = match (found.next(), found.next()) {
        (Some(member), None) => return Ok(member),
        (None, _) => format!("no member has the name or the id {wanted:?}"),
        _ => format!("several members have the name {wanted:?}"),
    };
    Err(Failure::error(problem).advise("`member list` prints the names and the ids."))
}

#[test]
fn a_member_is_found_by_its_id_or_by_a_unique_name() {
    let member =
        |(id, name): (u64, &str)| pb::Member { id, name: name.into(), ..Default::default() };
    let members = [(0xa1, "a"), (0xb1, "twin"), (0xb2, "twin")].map(member);
    let found = ["a", "b2", "twin", "c"].map(|wanted| find(&members, wanted).ok().map(|it| it.id));
    assert_eq!(found, [Some(0xa1), Some(0xb2), None, None]);
}
