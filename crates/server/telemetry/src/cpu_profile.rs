//! CPU profiles in the format of pprof, for `--enable-pprof`. They contain addresses of code and names, and no data.
//!
//! ```text
//! CPU timer of a thread ─▶ SIGPROF: copy registers and stack ─▶ another thread: unwind, count ─▶ symbols ─▶ protobuf
//! ```
//!
//! The signal handler does *not* unwind. The system's unwinder takes locks that the interrupted thread may hold, and crashes where
//! unwind tables are wrong.

#[cfg(all(target_os = "linux", any(target_arch = "x86_64", target_arch = "aarch64")))]
mod recorder;

use std::io;
use std::sync::mpsc;
use std::time::Duration;

use parking_lot::Mutex;
use thread_group::task;

/// The longest profile. It keeps others from taking one.
pub const DURATION_MAX: Duration = Duration::from_secs(300);

/// The process has one signal handler.
static RECORDING: Mutex<()> = Mutex::new(());

#[derive(Debug, thiserror::Error)]
pub enum ProfileError {
    #[error("another request is recording a CPU profile")]
    Busy,
    #[error("record a CPU profile")]
    System(#[from] io::Error),
}

/// Records all threads for `duration`, or until the future is dropped.
///
/// # Errors
/// Another profile is being recorded, or the system does not allow it.
pub async fn record(duration: Duration) -> Result<Vec<u8>, ProfileError> {
    let (_waiting, caller) = mpsc::channel::<()>();
    let recording = task::spawn_blocking(move || -> Result<Vec<u8>, ProfileError> {
        let _recording = RECORDING.try_lock().ok_or(ProfileError::Busy)?;
        Ok(recorder::record(duration.min(DURATION_MAX), &caller)?)
    });
    recording.await.map_err(io::Error::other)?
}

#[cfg(not(all(target_os = "linux", any(target_arch = "x86_64", target_arch = "aarch64"))))]
mod recorder {
    use super::{Duration, io, mpsc};

    pub(super) fn record(_: Duration, _: &mpsc::Receiver<()>) -> io::Result<Vec<u8>> {
        Err(io::ErrorKind::Unsupported.into())
    }
}
