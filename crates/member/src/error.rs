//! Errors of the core thread and the applier.

use node::messages::Fatal;
use storage::log_disk::LogError;

/// Why the member has failed.
#[derive(Debug, thiserror::Error)]
pub enum CoreError {
    /// A machine stopped.
    #[error("the member cannot go on")]
    Fatal(#[from] Fatal),
    #[error("the log failed")]
    Log(#[from] LogError),
    #[error("install the snapshot of another member")]
    Install(#[source] anyhow::Error),
    #[error("start the thread of the applier")]
    Thread(#[source] std::io::Error),
}
