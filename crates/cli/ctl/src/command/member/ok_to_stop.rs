//! `member ok-to-stop`: asks [`plans::stops`] about the cluster as it is now. It reserves nothing.

use clap::Args;
use ctl_core::cluster::Context;
use ctl_core::failure::Failure;
use ctl_core::output::{Format, print_line, shown};
use serde_json::json;

use super::session::Session;
use super::survey;
use crate::{complete, member_argument, regions};

/// Exits with 0 only if the cluster keeps its quorum while these members are stopped.
///
/// A voter that is down, fenced, behind or out of disk space does not count. The command changes nothing.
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
        if output.format == Format::Json {
            print_line(json!({
                "ok": remainder.has_quorum(),
                "voters": remainder.voters_count,
                "healthy": remainder.healthy_count,
                "quorum": remainder.quorum(),
            }))?;
        } else if remainder.has_quorum() {
            print_line(format!("It is safe to stop {verdict}."))?;
        }
        match remainder.has_quorum() {
            true => Ok(()),
            false => Err(Failure::error(format!("it is not safe to stop {verdict}"))),
        }
    }
}
