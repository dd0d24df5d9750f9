//! `member ok-to-stop`: asks [`plans::stops`] about the cluster as it is now. It reserves nothing.

use clap::Args;
use ctl_core::cluster::Context;
use ctl_core::failure::Failure;
use ctl_core::output::{Format, print_line, shown};
use serde_json::json;

use super::session::Session;
use super::survey;
use crate::{complete, member_argument, regions};

const CORRECT_FILES: &str =
    "It would fail to start again. Correct the files first; its log has the error.";

/// Exits with 0 only if the cluster keeps its quorum while these members are stopped.
///
/// A voter that is down, fenced, behind or out of disk space does not count. The command also fails if one of these members
/// cannot load its changed TLS files, and so would not start again. It changes nothing.
#[derive(Debug, Args)]
pub(crate) struct OkToStop {
    /// The names or ids of the members that would be stopped together.
    #[arg(value_name = "NAME", required = true, add = complete::members())]
    members: Vec<String>,
}

impl OkToStop {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        let output = regions::output(context)?;
        let mut session = Session::open(&context.with_password_asked()?).await?;
        let cluster = survey::current(&mut session).await?;
        let cluster = survey::probe_voters(&session, cluster).await?;
        let mut stopped = Vec::new();
        for argument in &self.members {
            stopped.push(
                member_argument::find(&cluster.members, argument, |it| it.id, |it| &it.name)?.id,
            );
        }
        let remainder = plans::stops::without(&cluster, &stopped);
        let verdict = format!("{}: {remainder}", self.members.join(" and "));
        let verdict = shown(verdict.as_bytes());

        let members = cluster.members.iter().filter(|it| stopped.contains(&it.id));
        let failed_reloads = failed_reloads(&session, members.map(|it| (it.id, &*it.name))).await?;
        let is_safe = remainder.has_quorum() && failed_reloads.is_empty();

        if output.format == Format::Json {
            print_line(json!({
                "ok": is_safe,
                "voters": remainder.voters_count,
                "healthy": remainder.healthy_count,
                "quorum": remainder.quorum(),
            }))?;
        } else if is_safe {
            print_line(format!("It is safe to stop {verdict}."))?;
        }

        match remainder.has_quorum() {
            true if is_safe => Ok(()),
            true => {
                let members = failed_reloads.join(", or ");
                let message = format!("it is not safe to stop {}", shown(members.as_bytes()));
                Err(Failure::error(message).advise(CORRECT_FILES))
            }
            false => Err(Failure::error(format!("it is not safe to stop {verdict}"))),
        }
    }
}

/// Describes each of these members that cannot load its changed TLS files.
async fn failed_reloads(
    session: &Session,
    members: impl Iterator<Item = (u64, &str)>,
) -> Result<Vec<String>, Failure> {
    let setups = survey::or_default(session.member().member_setups(None).await)?;
    let describe = |(id, name)| {
        let flags = &setups.iter().find(|it| it.id == id)?.failed_tls_flags;
        let list = flags.join(", --");
        (!flags.is_empty())
            .then(|| format!("{name}, which cannot load its changed TLS files (--{list})"))
    };

    Ok(members.filter_map(describe).collect())
}
