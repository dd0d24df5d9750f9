//! `keyspace …`: the isolated stores of a cluster. Only root of the keyspace `default` manages them.

mod report;
mod restore;
mod settings;

use clap::Subcommand;
use ctl_core::calls::Call as _;
use ctl_core::cluster::Context;
use ctl_core::failure::Failure;
use ctl_core::keyspaces::{delete, keyspace_of, list, rejected};
use ctl_core::output::{Format, say};
use metastore_client::Client;
use metastore_proto::metastore::v1 as own_pb;

use crate::complete;
use settings::Settings;

#[derive(Debug, Subcommand)]
pub(crate) enum Keyspace {
    /// Creates an empty keyspace.
    Create {
        /// Up to 63 lowercase letters, digits, `-`, `_` and `.`.
        name: String,
        #[command(flatten)]
        settings: Settings,
    },
    /// Prints name, state, revision, keys, size, quota and client URLs of each keyspace.
    List,
    /// Prints the state and the settings of a keyspace.
    Get {
        #[arg(add = complete::keyspaces())]
        name: String,
    },
    /// Changes the given settings. 0 or an empty value removes one.
    Update {
        #[arg(add = complete::keyspaces())]
        name: String,
        #[command(flatten)]
        settings: Settings,
    },
    /// Deletes a keyspace with all its data.
    Delete {
        #[arg(add = complete::keyspaces())]
        name: String,
        /// Delete only what an interrupted restore has left.
        #[arg(long)]
        unfinished_restore: bool,
    },
    Restore(restore::Restore),
}

impl Keyspace {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let output = context.output()?;
        if !matches!(output.format, Format::Simple | Format::Table | Format::Json) {
            return Err(output.unsupported());
        }
        let connect = async || context.connect().await.map(|cluster| cluster.client);
        match self {
            Keyspace::Create { name, settings } => {
                let request =
                    own_pb::KeyspaceCreateRequest { name, settings: Some(settings.into()) };
                let client = connect().await?;
                let created = keyspace_of(request.send_to(&client).await)?;
                report::changed(output, &created, "created")?;
                note_first_tenant(&client).await;
                Ok(())
            }
            Keyspace::List => report::all(output, &list(&connect().await?).await?),
            Keyspace::Get { name } => {
                let request = own_pb::KeyspaceGetRequest { name };
                let response = request.send_to(&connect().await?).await;
                report::one(output, &keyspace_of(response)?)
            }
            Keyspace::Update { name, settings } => {
                let settings = own_pb::KeyspaceSettings::from(settings);
                if settings == own_pb::KeyspaceSettings::default() {
                    return Err(Failure::arguments("keyspace update needs a setting to change"));
                }
                let request = own_pb::KeyspaceUpdateRequest { name, settings: Some(settings) };
                let response = request.send_to(&connect().await?).await;
                report::changed(output, &keyspace_of(response)?, "updated")
            }
            Keyspace::Delete { name, unfinished_restore } => {
                context.confirm(&match unfinished_restore {
                    true => format!("This deletes the unfinished restore of the keyspace {name}"),
                    false => format!("This deletes the keyspace {name} with all its data"),
                })?;
                let response = delete(&connect().await?, &name, unfinished_restore).await;
                let deleted = response.map_err(rejected)?.keyspace;
                let deleted = own_pb::Keyspace { name, ..deleted.unwrap_or_default() };
                let done =
                    if unfinished_restore { "has no unfinished restore now" } else { "deleted" };
                report::changed(output, &deleted, done)
            }
            Keyspace::Restore(restore) => {
                let restored = restore.run(context).await?;
                let done = format!("restored at revision {}", restored.revision);
                report::changed(output, &restored, &done)
            }
        }
    }
}

/// Follows the creation of a tenant. The first one changes what existing backup jobs get.
async fn note_first_tenant(client: &Client) {
    let serving = |all: Vec<own_pb::Keyspace>| all.iter().filter(|it| !it.is_restoring).count();
    // `default` is the other one. If the list is unknown, a needless note is better than none.
    if !list(client).await.is_ok_and(|all| serving(all) > 2) {
        say(
            "Note: `snapshot save` now saves all keyspaces in MetaStore's own format, which etcdutl cannot read. It fails on members \
             with `--snapshot-format etcd`. For a file that etcd can restore, run `metastorectl --keyspace default snapshot save`.",
        );
    }
}
