//! Keeps the engine writable after a compaction has met a damaged file.
//!
//! RocksDB would reject every later write, and do so again after each restart. But the failed
//! compaction has changed no file, and this member may have the last copy of the other keys. So the
//! damage counts like that which a reader finds, and RocksDB begins no further compaction.

use std::ffi::{CStr, c_void};
use std::sync::{Arc, Once, OnceLock};

use librocksdb_sys as ffi;
use rocksdb::{AsRawPtr as _, Options};

use super::Shared;
use super::layout::FAMILIES;
use crate::read_back::Damage;

/// `BackgroundErrorReason::kCompaction`
const REASON_COMPACTION: u32 = 1;

/// The message of the first compaction that has met damage.
type Finding = OnceLock<String>;

pub(super) struct CompactionDamage {
    finding: Arc<Finding>,
    handled: Once,
}

impl CompactionDamage {
    /// Listens to the database that is opened with these options.
    #[expect(unsafe_code, reason = "the crate has no listeners")]
    pub(super) fn listen(options: &mut Options) -> CompactionDamage {
        let finding = Arc::<Finding>::default();

        // SAFETY: the listener owns one count of `finding`, and returns it in `release`. The
        // options take over the listener, and are borrowed exclusively. RocksDB calls every
        // callback without a check, so none is null.
        unsafe {
            let listener = ffi::rocksdb_eventlistener_create(
                Arc::into_raw(Arc::clone(&finding)).cast_mut().cast(),
                Some(release),
                Some(ignore_job),
                Some(ignore_job),
                Some(ignore_job),
                Some(ignore_job),
                Some(ignore_event),
                Some(ignore_event),
                Some(ignore_job),
                Some(on_background_error),
                Some(ignore_event),
                Some(ignore_event),
            );
            ffi::rocksdb_options_add_eventlistener(options.as_raw_ptr(), listener);
        }

        CompactionDamage { finding, handled: Once::new() }
    }
}

/// Records the damage, if a compaction has met any, and ends the compactions. RocksDB would repeat
/// the failed one forever, and in the end make all writes and flushes wait for it.
pub(super) fn handle(shared: &Shared) {
    let Some(CompactionDamage { finding, handled }) = &shared.compaction_damage else { return };
    let Some(finding) = finding.get() else { return };

    handled.call_once(|| {
        let path = shared.folder.path().into();
        shared.damage.get_or_init(|| Damage { path, finding: finding.clone() });

        for family in FAMILIES.map(|name| shared.family(name)) {
            // It takes effect even if the disk has no room for the file that lists the options.
            let _ = shared.db.set_options_cf(family, &[("disable_auto_compactions", "true")]);
        }
    });
}

#[expect(unsafe_code, reason = "RocksDB calls it with pointers")]
unsafe extern "C" fn on_background_error(
    finding: *mut c_void,
    reason: u32,
    status: *mut ffi::rocksdb_status_ptr_t,
) {
    let mut error = std::ptr::null_mut();

    // SAFETY: `finding` is the pointer of `listen`, and `status` is valid during this call. The
    // error is a string of C that RocksDB has allocated for us, and is copied before it is freed.
    unsafe {
        ffi::rocksdb_status_ptr_get_error(status, &raw mut error);
        if error.is_null() {
            return;
        }

        let message = CStr::from_ptr(error).to_string_lossy().into_owned();
        ffi::rocksdb_free(error.cast());

        if reason == REASON_COMPACTION && message.starts_with("Corruption") {
            (*finding.cast::<Finding>()).get_or_init(|| message);
            ffi::rocksdb_reset_status(status);
        }
    }
}

#[expect(unsafe_code, reason = "RocksDB calls it with a pointer")]
unsafe extern "C" fn release(finding: *mut c_void) {
    // SAFETY: it is the pointer of `listen`, and RocksDB destroys a listener once.
    drop(unsafe { Arc::from_raw(finding.cast::<Finding>()) });
}

extern "C" fn ignore_job<T>(_: *mut c_void, _: *mut ffi::rocksdb_t, _: *const T) {}

extern "C" fn ignore_event<T>(_: *mut c_void, _: *const T) {}
