//! A member on the command line: its hexadecimal id, or its name.
//!
//! Some names, such as `db1`, are also numbers. The id of an existing member always wins.

use ctl_core::cluster::{Cluster, Context};
use ctl_core::failure::Failure;
use ctl_core::options::parse_member_id;
use metastore_proto::etcdserverpb as pb;

const ADVICE: &str = "`member list` prints names and ids.";

/// The id for a command that etcdctl has too. A number that means no member is left to the cluster,
/// which rejects it.
///
/// `etcdctl_error` turns the error of the number into the message under the name `etcdctl`.
pub(crate) async fn resolve(
    context: &Context,
    cluster: &Cluster,
    argument: &str,
    etcdctl_error: fn(String) -> String,
) -> Result<u64, Failure> {
    let number = parse_member_id(argument);
    let list = |linearizable| cluster.call(pb::MemberListRequest { linearizable });
    let has_name =
        |list: &pb::MemberListResponse| list.members.iter().any(|it| it.name == argument);

    // This list needs no quorum, so a command with an id fails with the error of its own request.
    if let Ok(id) = number
        && !list(false).await.is_ok_and(|list| has_name(&list))
    {
        return Ok(id);
    }

    // In an old list, the name may belong to a member that was replaced.
    let current = list(true).await?;
    match number {
        Err(error) if context.program == "etcdctl" && !has_name(&current) => {
            Err(Failure::arguments(etcdctl_error(error)).advise(ADVICE))
        }
        _ => find(&current.members, argument, |it| it.id, |it| &it.name).map(|it| it.id),
    }
}

/// The member with this id, or else the only one with this name.
pub(crate) fn find<'a, M>(
    members: &'a [M],
    argument: &str,
    id_of: fn(&M) -> u64,
    name_of: fn(&M) -> &str,
) -> Result<&'a M, Failure> {
    let number = parse_member_id(argument).ok();
    if let Some(member) = members.iter().find(|it| Some(id_of(it)) == number) {
        return Ok(member);
    }

    // A member that has never started has an empty name.
    let is_named = |member: &&M| !argument.is_empty() && name_of(member) == argument;
    let named: Vec<&M> = members.iter().filter(is_named).collect();

    let problem = match named[..] {
        [member] => return Ok(member),
        [] => format!("no member has the name or id {argument:?}"),
        _ => {
            let ids: Vec<String> = named.iter().map(|it| format!("{:x}", id_of(it))).collect();
            format!("several members have the name {argument:?}: {}", ids.join(", "))
        }
    };
    Err(Failure::arguments(problem).advise(ADVICE))
}

#[test]
fn an_id_wins_over_a_name_and_a_name_must_be_unique() {
    let member =
        |(id, name): (u64, &str)| pb::Member { id, name: name.into(), ..Default::default() };
    let members = [(0xa1, "db1"), (0xb1, "twin"), (0xb2, "twin"), (0xc1, "a1"), (0xd1, "")];
    let members = members.map(member);
    let found = |argument| {
        let found = find(&members, argument, |it| it.id, |it| &it.name);
        found.map(|it| it.id).map_err(|failure| failure.message().to_owned())
    };

    assert_eq!(["db1", "a1", "00B2"].map(found), [Ok(0xa1), Ok(0xa1), Ok(0xb2)]);
    assert_eq!(found("twin"), Err(r#"several members have the name "twin": b1, b2"#.into()));
    assert_eq!(found(""), Err(r#"no member has the name or id """#.into()));
    assert_eq!(found("c"), Err(r#"no member has the name or id "c""#.into()));
}
