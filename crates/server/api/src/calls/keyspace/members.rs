//! What every user may know about the members: their addresses and their format levels.

use metastore_proto::etcdserverpb::MemberListRequest;
use replication::upgrade::Levels;
use state::Revision;
use state::members::Member;

use crate::access::permissions::AnyUser;
use crate::tenancy::routing::tenant_url;
use crate::{Caller, KeyspaceApi, Reply, Result};

/// The members, and their levels.
#[derive(Clone, Debug)]
pub struct UpgradeStatus {
    pub members: Vec<Member>,
    pub levels: Levels,
}

impl KeyspaceApi {
    /// Lists the members, in order of their ids, with the URLs that lead to this keyspace.
    pub async fn member_list(
        &self,
        caller: &Caller,
        request: MemberListRequest,
    ) -> Result<Reply<Vec<Member>>> {
        if request.linearizable {
            self.store.read_barrier().await?;
        }
        let permission = self.authorize(caller, AnyUser("MemberList")).await?;
        let mut members = self.store.members(&permission);
        if let Some(tenant) = &self.store.published().definition {
            let own_url =
                |url: &String| tenant_url(url, &tenant.settings, &caller.connection.way_in);
            for member in &mut members {
                member.client_urls = member.client_urls.iter().filter_map(own_url).collect();
            }
        }
        Ok(self.members_reply(members))
    }

    /// Asks all members for their levels.
    pub async fn upgrade_status(&self, caller: &Caller) -> Result<Reply<UpgradeStatus>> {
        self.store.read_barrier().await?;
        let permission = self.authorize(caller, AnyUser("MemberList")).await?;
        let levels = self.store.levels(&permission).await;
        let outcome = UpgradeStatus { members: self.store.members(&permission), levels };
        Ok(self.reply(outcome))
    }

    /// Headers of the service `Cluster` show no revision.
    pub(crate) fn members_reply(&self, outcome: Vec<Member>) -> Reply<Vec<Member>> {
        Reply { header: self.header().at(Revision(0)), outcome }
    }
}
