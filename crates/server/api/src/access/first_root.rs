//! Enables authentication in a closed `default`, with the password in `--root-password-file`.
//!
//! Without client certificates, nobody else could: a [closed](super::closed) keyspace serves no
//! client that has only a password. So such a cluster is never open, neither when it is new nor
//! after the loss of its data.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use conventions::text_file;
use metastore_proto::etcdserverpb as pb;
use state::auth::ROOT;

use crate::caller::{Connection, RemoteAddress, WayIn};
use crate::limits::memory_budget::MemoryBudget;
use crate::{Caller, EtcdError, KeyspaceApi};

/// The pause between two checks. The file may appear later, as a secret of Kubernetes does.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug, thiserror::Error)]
enum EnableError {
    #[error("read --root-password-file")]
    Read(#[from] std::io::Error),
    #[error("the password in --root-password-file is empty")]
    Empty,
    #[error("{}", .0.text())]
    Call(EtcdError),
}

impl From<EtcdError> for EnableError {
    fn from(error: EtcdError) -> EnableError {
        EnableError::Call(error)
    }
}

impl KeyspaceApi {
    /// Acts whenever the keyspace is closed. Members that do this at the same time disturb each
    /// other, but the last one to delete `root` succeeds.
    pub async fn create_first_root(self: Arc<Self>) {
        let Some(path) = self.config().auth.root_password_file.clone() else { return };

        loop {
            let enabled = match self.is_closed() {
                true => self.enable_with_password(&path).await,
                false => Ok(()),
            };

            tokio::time::sleep(RETRY_PAUSE).await;
            if let Err(error) = enabled
                && self.is_closed()
            {
                tracing::warn!("failed to enable authentication: {}", config::chain(&error));
            }
        }
    }

    async fn enable_with_password(&self, path: &Path) -> Result<(), EnableError> {
        let password = text_file::secret(&std::fs::read(path)?).map_err(std::io::Error::other)?;
        if password.is_empty() {
            return Err(EnableError::Empty);
        }

        let caller = &root_caller();
        let root = || ROOT.to_owned();

        // An earlier root may have no password, and could get none. Nobody can delete root while
        // authentication is on, so a member that is behind replaces no password.
        match self.user_delete(caller, root()).await {
            Ok(_) | Err(EtcdError::UserNotFound) => {}
            Err(error) => return Err(error.into()),
        }
        let user = pb::AuthUserAddRequest { name: root(), password, ..Default::default() };
        self.user_add(caller, user).await?;

        match self.role_add(caller, root()).await {
            Ok(_) | Err(EtcdError::RoleExists) => {}
            Err(error) => return Err(error.into()),
        }
        let grant = pb::AuthUserGrantRoleRequest { user: root(), role: root() };
        self.user_grant_role(caller, grant).await?;

        self.auth_enable(caller, true).await?;
        tracing::info!("enabled authentication with the password in --root-password-file");
        Ok(())
    }
}

/// A caller on this machine, with the rights of the certificate `root`.
fn root_caller() -> Caller {
    let name = Some(ROOT.to_owned());
    let way_in = WayIn { common_name: name.clone(), ..WayIn::default() };
    let connection = Connection::new(RemoteAddress::Local, name, MemoryBudget::default());

    Caller::new(Arc::new(connection.with_way_in(way_in)), &http::HeaderMap::new())
}
