//! The keys that the user of the options may read.

use key_tools::readable::Readable;
use key_tools::store::Selection;
use metastore_certificates::{names, pem};
use metastore_client::Reason;
use metastore_proto::authpb::Permission;
use metastore_proto::etcdserverpb as pb;

use super::{Cluster, Context};
use crate::failure::Failure;
use crate::output::say;

impl Context {
    /// Says so if the user may read only a part of the keys. The context is one [with the password](Context::with_password_asked).
    pub async fn readable(&self, cluster: &Cluster, keys: Selection) -> Result<Readable, Failure> {
        let permissions = async { self.own_permissions(cluster).await.unwrap_or_default() };
        let readable = Readable::find(cluster, keys, permissions).await.map_err(|failure| {
            match failure.is(Reason::PermissionDenied) {
                true => failure.advise("Name a prefix that this user may read."),
                false => failure,
            }
        })?;
        if readable.is_narrowed() {
            say("This covers only the keys that this user may read.");
        }
        Ok(readable)
    }

    /// Every user may read its own roles, but only by its name.
    async fn own_permissions(&self, cluster: &Cluster) -> Option<Vec<Permission>> {
        let name = match self.options.user.as_str() {
            "" => {
                let file = tokio::fs::read(self.options.cert.as_ref()?).await.ok()?;
                names::common_name(pem::certificates(&file).first()?)?
            }
            name => name.to_owned(),
        };
        let mut permissions = Vec::new();
        for role in cluster.call(pb::AuthUserGetRequest { name }).await.ok()?.roles {
            permissions.extend(cluster.call(pb::AuthRoleGetRequest { role }).await.ok()?.perm);
        }
        Some(permissions)
    }
}
