//! What `member apply` checks for the rollout that follows it, such as that of the Helm chart.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, SocketAddr};

use clap::Args;
use ctl_core::failure::Failure;
use ctl_core::join::join_all;
use ctl_core::output::{say, shown};
use plans::members::{Cluster, Wanted};
use url::Url;

use crate::command::member::session::Session;
use crate::command::member::survey;
use crate::obstacle::Obstacle;

/// The texts of `EAI_NONAME` and `EAI_NODATA`. The standard library does not keep their codes.
const NO_SUCH_NAME: [&str; 2] = ["Name or service not known", "No address associated"];

// The chart sets the variables.
#[derive(Debug, Args)]
pub(super) struct Rollout {
    /// Change nothing and fail if restarting the listed members, from the last to the first, would cost the quorum.
    #[arg(long, env = "METASTORECTL_BEFORE_RESTARTS")]
    before_restarts: bool,
    /// A name with the addresses of all running members. If the cluster cannot be asked, succeed when the list has all of them.
    #[arg(long, env = "METASTORECTL_RUNNING_AT", value_name = "HOST")]
    running_at: Option<String>,
}

impl Rollout {
    pub(super) async fn check_restarts(
        &self,
        session: &Session,
        cluster: &Cluster,
        wanted: &[Wanted],
    ) -> Result<(), Obstacle> {
        if !self.before_restarts {
            return Ok(());
        }
        let cluster = survey::probe_voters(session, cluster.clone()).await?;
        let Some((member, remainder)) = plans::rollout::first_unsafe_restart(&cluster, wanted)
        else {
            return Ok(());
        };

        let (message, remedy) = match remainder.no_return.first() {
            Some(why) => (format!("{why}, so it might not return"), "Correct the files"),
            None => (
                format!("restarting {} would cost the quorum: {remainder}", member.name),
                "Bring the missing members back",
            ),
        };
        let advice =
            format!("{remedy} first. In the Helm chart, `allowQuorumLoss=true` skips this check.");
        Err(Obstacle::Passing(Failure::error(shown(message.as_bytes()).to_string()).advise(advice)))
    }

    /// Succeeds although the cluster has not told its members, if the rollout keeps every process that runs.
    pub(super) async fn excuse(&self, wanted: &[Wanted], failure: Failure) -> Result<(), Failure> {
        let Some(host) = &self.running_at else { return Err(failure) };
        let objection = match find_unlisted(host, wanted).await {
            Ok(Some(address)) => format!("the list leaves out the process at {address}"),
            Err(error) => format!("cannot look up {host}: {error}"),
            Ok(None) => {
                say(format_args!(
                    "Warning: the members are unknown ({}). The list has every running process, and nothing was changed.",
                    failure.message()
                ));
                return Ok(());
            }
        };
        Err(failure.map_message(|why| format!("{why}; {objection}")))
    }
}

async fn find_unlisted(host: &str, wanted: &[Wanted]) -> io::Result<Option<IpAddr>> {
    let running = match metastore_dial::resolve(host, 0).await {
        // Unlike the silence of DNS, this response proves that nothing runs.
        Err(error) if NO_SUCH_NAME.iter().any(|it| error.to_string().contains(it)) => {
            return Ok(None);
        }
        addresses => addresses?,
    };
    let urls: Vec<Url> =
        wanted.iter().flat_map(|it| &it.peer_urls).filter_map(|it| it.parse().ok()).collect();
    let lookups = urls.iter().filter_map(Url::host_str).map(|it| metastore_dial::resolve(it, 0));
    let listed: BTreeSet<SocketAddr> =
        join_all(lookups).await.into_iter().flatten().flatten().collect();
    Ok(running.iter().find(|it| !listed.contains(it)).map(SocketAddr::ip))
}
