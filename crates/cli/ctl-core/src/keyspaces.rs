//! The calls that find, delete and restore keyspaces. Only root of the keyspace `default` may make them.

mod etcd_file;
mod restore;

use metastore_client::{Client, Error, Reason};
use metastore_proto::metastore::v1 as own_pb;

use crate::calls::Call as _;
use crate::failure::Failure;
pub use etcd_file::EtcdFile;
pub use etcd_files::digest::Digest;
pub use restore::{Ending, UnfinishedRestore};

/// The keyspace of clients that name none.
pub const DEFAULT: &str = "default";

/// The keyspace of this name that serves clients, if there is one.
pub async fn find(client: &Client, name: &str) -> Result<Option<own_pb::Keyspace>, Failure> {
    let mut all = list(client).await?.into_iter();
    Ok(all.find(|keyspace| keyspace.name == name && !keyspace.is_restoring))
}

pub async fn list(client: &Client) -> Result<Vec<own_pb::Keyspace>, Failure> {
    let response = own_pb::KeyspaceListRequest {}.send_to(client).await;
    Ok(response.map_err(rejected)?.keyspaces)
}

pub async fn delete(
    client: &Client,
    name: &str,
    only_restore: bool,
) -> Result<own_pb::KeyspaceResponse, Error> {
    let request = own_pb::KeyspaceDeleteRequest { name: name.to_owned(), only_restore };
    request.send_to(client).await
}

pub fn keyspace_of(
    response: Result<own_pb::KeyspaceResponse, Error>,
) -> Result<own_pb::Keyspace, Failure> {
    let keyspace = response.map_err(rejected)?.keyspace;
    keyspace.ok_or_else(|| Error::Protocol { what: "no keyspace" }.into())
}

/// etcdctl does not have these calls, so their errors need not have its wording.
pub fn rejected(error: Error) -> Failure {
    match &error {
        _ if Failure::request(&error, None).is_unknown_call() => {
            Failure::error("the member does not support keyspaces")
                .advise("It is etcd, or an older release of MetaStore.")
        }
        Error::Refused { reason: Reason::Other, message } => Failure::error(message),
        Error::Refused { reason: Reason::PermissionDenied, .. } => Failure::from(error).advise(
            "Only root of the keyspace `default` manages keyspaces. Check `--user`, `--keyspace` and the port.",
        ),
        Error::Refused { reason: Reason::NoSpace, .. } => Failure::from(error).advise(
            "Raise `--quota` of the keyspace. If `alarm list` shows NOSPACE, the cluster is full: docs/operations/out-of-space.md",
        ),
        _ => error.into(),
    }
}
