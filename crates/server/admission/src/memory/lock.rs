//! Keeps the memory of the process from being swapped out: `--memory-mlock`.

use anyhow::Result;

/// Locks each page when it is used first, so that reserved addresses take no memory.
///
/// # Errors
/// The system does not allow it.
#[cfg(target_os = "linux")]
pub fn lock() -> Result<()> {
    use rustix::mm::{MlockAllFlags, mlockall};
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    use rustix::thread::{CapabilitySet, capabilities};

    // With any limit, an allocation would fail at some later time, and end the member.
    if !capabilities(None)?.effective.contains(CapabilitySet::IPC_LOCK) {
        anyhow::ensure!(
            getrlimit(Resource::Memlock).maximum.is_none(),
            "the process may lock only a part of its memory: give it CAP_IPC_LOCK, or LimitMEMLOCK=infinity with systemd"
        );
        setrlimit(Resource::Memlock, Rlimit { current: None, maximum: None })?;
    }
    Ok(mlockall(MlockAllFlags::CURRENT | MlockAllFlags::FUTURE | MlockAllFlags::ONFAULT)?)
}

/// # Errors
/// Always.
#[cfg(not(target_os = "linux"))]
pub fn lock() -> Result<()> {
    anyhow::bail!("only Linux can lock pages when they are used first")
}
