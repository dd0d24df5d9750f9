//! A member on a data directory that a test has prepared, and its client.

use std::path::Path;

use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::lease_client::LeaseClient;
use metastore_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use metastore_proto::etcdserverpb::watch_client::WatchClient;
use testkit::{Member, Setup};
use tonic::transport::Channel;

/// A member that is not started yet. A copy of its directory belongs to a member with the same ids.
pub(crate) fn member_on(data_dir: &Path, flags: &[&str]) -> Member {
    Setup::new().data_dir(data_dir).constant_ids().flags(flags).build()
}

/// Clients of all services over one connection.
#[derive(Clone, Debug)]
pub(crate) struct Client {
    pub(crate) kv: KvClient<Channel>,
    pub(crate) watch: WatchClient<Channel>,
    pub(crate) lease: LeaseClient<Channel>,
    pub(crate) maintenance: MaintenanceClient<Channel>,
}

impl Client {
    /// With a new connection.
    pub(crate) async fn of(member: &Member) -> Client {
        let channel = member.channel().await;
        Client {
            kv: KvClient::new(channel.clone()).max_decoding_message_size(usize::MAX),
            watch: WatchClient::new(channel.clone()).max_decoding_message_size(usize::MAX),
            lease: LeaseClient::new(channel.clone()),
            maintenance: MaintenanceClient::new(channel),
        }
    }
}
