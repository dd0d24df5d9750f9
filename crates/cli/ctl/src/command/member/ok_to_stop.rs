//! `member ok-to-stop`: asks [`plans::stops`] about the cluster as it is now. It reserves nothing.

use clap::Args;
use ctl_core::cluster::Context;
use ctl_core::failure::Failure;
use ctl_core::output::{Format, print_line, shown};
use serde_json::json;

use super::session::Session;
use super::survey;
use crate::{complete, member_argument, regions};

const MIGHT_NOT_RETURN: &str = "It might not rejoin the cluster. Correct its TLS files or the \
    network first; its log has the error.";

/// Exits with 0 only if the cluster keeps its quorum while these members are stopped.
///
/// A voter that is down, fenced, behind or out of disk space does not count, and those that count must all reach each other. The
/// command also fails if one of these members has TLS files that do not load, or that the others would reject. It changes nothing.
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

        let is_safe = remainder.is_safe();
        if output.format == Format::Json {
            print_line(json!({
                "ok": is_safe,
                "voters": remainder.voters_count,
                "healthy": remainder.healthy_count,
                "quorum": remainder.quorum(),
                "unchecked": remainder.unchecked,
            }))?;
        } else if is_safe {
            print_line(format!("It is safe to stop {verdict}."))?;
        }

        match remainder.has_quorum() {
            true if is_safe => Ok(()),
            true => {
                let why = remainder.no_return.join("; ");
                let message =
                    format!("it is not safe to stop {}: {why}", self.members.join(" and "));
                Err(Failure::error(shown(message.as_bytes()).to_string()).advise(MIGHT_NOT_RETURN))
            }
            false => Err(Failure::error(format!("it is not safe to stop {verdict}"))),
        }
    }
}
