//! Makes this process a founder of a new cluster.

use anyhow::Result;
use bytes::Bytes;
use prost::Message as _;
use replication::places::Response;
use start_plan::{Log, Round};
use state::members::Member;

use super::steps::Startup;

impl Startup {
    /// Carries out [`Step::Bootstrap`](start_plan::Step::Bootstrap).
    pub(super) fn bootstrap(&mut self) -> Result<()> {
        if self.flags.waits_for_place() {
            tracing::info!("no member has data: bootstrapping a new cluster");
        }
        self.round.iter().for_each(warn_of_other_token);
        // Its mark would make this member ignore the cluster that it may have lost.
        self.config.force_new_cluster = false;
        self.flags.force_new_cluster = false;

        let founder = self.listed.bootstrap()?;
        self.claim(founder.cluster_id, founder.member_id)?;
        self.lift_fence()?;
        let row = |member: &Member| (member.member_id(), Bytes::from(member.encode_to_vec()));
        self.create_log(&founder.members.iter().map(row).collect::<Vec<_>>(), Log::Sound)
    }
}

fn warn_of_other_token(round: &Round) {
    if round.responses.values().any(|it| matches!(it, Response::OtherToken)) {
        tracing::warn!(
            "another member still runs a cluster with another --initial-cluster-token: this member waits until a \
                 majority has started with its token and without data. To return to that cluster instead, start it with an empty data \
                 directory and --initial-cluster-state=existing"
        );
    }
}
