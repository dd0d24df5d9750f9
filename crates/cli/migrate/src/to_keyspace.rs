//! A keyspace as the target. Its first data is a snapshot of the source, which is restored into the running cluster.
//!
//! ```text
//! the keyspace follows, or was written ─▶ nothing to do, and no login to `default`
//! it is unused ─────────────────────────▶ source ─▶ snapshot ─▶ restore with `follow`, as root of `default`
//! ```
//!
//! A missing keyspace is not created: without its ways in, its clients would reach `default` of the new cluster.

use std::path::Path;

use clap::Args;
use ctl_core::cluster::Context;
use ctl_core::failure::Failure;
use ctl_core::join::join_all;
use ctl_core::keyspaces::{self, DEFAULT, Digest, Ending, EtcdFile, UnfinishedRestore};
use metastore_client::{Client, Error, Reason};
use metastore_proto::metastore::v1 as own_pb;

use super::alarm::{FOLLOWING, has_alarm};
use super::ends::{check_other_cluster, check_snapshot_source};
use super::logins::{TargetLogins, is_of_login};
use super::report::Report;
use super::{newest_revision, snapshot};

/// The beginning of the error if the keyspace `default` rejects the login.
pub(super) const ADMIN_FAILED: &str = "fill --to-keyspace";

/// The revision of a store without writes.
const FIRST_REVISION: i64 = 1;
/// The size of a keyspace without keys, leases, users and roles.
const EMPTY_BYTES: u64 = 4096;

#[derive(Args, Debug)]
pub(super) struct ToKeyspace {
    /// The keyspace of the new cluster. If it is unused, it is filled from a snapshot. --keyspace names that of the source.
    #[arg(long = "to-keyspace", id = "to_keyspace", value_name = "NAME")]
    #[arg(conflicts_with = "data_dir")]
    pub(super) name: Option<String>,
}

/// A keyspace that needs a snapshot of the source.
pub(super) struct Fill<'a> {
    pub(super) name: &'a str,
    /// The options of `admin`, with its password.
    context: Context,
    admin: Client,
}

impl ToKeyspace {
    /// Makes the checks that change nothing. `None` if there is nothing to fill.
    pub(super) async fn plan(
        &self,
        logins: &TargetLogins,
        source: &Client,
        to: &[String],
    ) -> Result<Option<Fill<'_>>, Failure> {
        let Some(name) = &self.name else { return Ok(None) };
        match Client::connect(logins.choose().await).await {
            Ok(target) => {
                if has_alarm(&target, FOLLOWING).await?
                    || newest_revision(&target).await? > FIRST_REVISION
                {
                    return Ok(None);
                }
            }
            Err(Error::Refused { reason: Reason::KeyspaceNotFound, .. }) => {}
            Err(error) => return Err(error.into()),
        }
        let context = logins.admin.clone();
        let look_up = async {
            let admin = context.connect_to(to).await?.client;
            keyspaces::find(&admin, name).await.map(|found| (admin, found))
        };
        let (admin, found) = look_up.await.map_err(as_admin)?;
        if found.as_ref().is_some_and(|found| !is_unused(found)) {
            return Ok(None);
        }
        check_other_cluster(source, &admin, found.as_ref().map(|found| found.cluster_id)).await?;
        if found.is_none() {
            return Err(Failure::error(format!("the new cluster has no keyspace {name}")).advise(
                "Run `keyspace create` there first, with the quota, ports, server names and certificates of its clients.",
            ));
        }
        // A full source may move: the restore of a keyspace copies no alarms.
        check_snapshot_source(source, false).await?;
        Ok(Some(Fill { name, context, admin }))
    }
}

impl Fill<'_> {
    /// An interrupted run leaves an unfinished restore, which the next one discards.
    pub(super) async fn run(
        self,
        source: &Client,
        to: &[String],
        snapshot_dir: &Path,
        report: Report,
    ) -> Result<(), Failure> {
        let file = snapshot::download(source, snapshot_dir).await?;
        let file = EtcdFile::check(file, "the snapshot of the source".to_owned(), Digest::Required);
        let file = file.await.map_err(|failure| failure.advise(snapshot::ETCD_FORMAT))?;
        let (name, settings) = (self.name, own_pb::KeyspaceSettings::default());
        // It keeps the settings of the keyspace that it replaces.
        let mut restore = UnfinishedRestore::begin(&self.admin, name, settings, true).await?;
        let sent = restore.send(file).await;
        // The old keyspace has served its clients meanwhile.
        let ending = Ending { follow: true, only_if_unused: true };
        let revision = restore.end(sent, ending).await?.revision;
        // A member that is behind does not know the new keyspace. One that is down gets no requests.
        let catch_up =
            async |endpoint: &String| self.context.connect_one(endpoint).await?.check_read().await;
        join_all(to.iter().map(catch_up)).await;
        report
            .note(format_args!("filled the keyspace {name} from a snapshot at revision {revision}"))
    }
}

/// Whether replacing it loses nothing.
fn is_unused(keyspace: &own_pb::Keyspace) -> bool {
    keyspace.name != DEFAULT
        && keyspace.revision <= FIRST_REVISION
        && keyspace.size_bytes <= EMPTY_BYTES
        && keyspace.alarms.is_empty()
}

fn as_admin(failure: Failure) -> Failure {
    if !is_of_login(&failure) {
        return failure;
    }
    failure.map_message(|why| format!("{ADMIN_FAILED}: {why}")).advise(
        "That needs root of the new cluster's keyspace `default`: its login in --to-admin or its certificate in --to-admin-cert, and \
         its addresses in --to.",
    )
}
