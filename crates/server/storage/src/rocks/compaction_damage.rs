//! Keeps the engine writable after a compaction has met a damaged file.
//!
//! RocksDB would reject every later write, and do so again after each restart. But the failed
//! compaction has changed no file, and this member may have the last copy of the other keys. So the
//! damage counts like that which a reader finds, and the automatic compactions end.

use std::ffi::{CStr, c_void};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock, Weak};

use librocksdb_sys as ffi;
use parking_lot::Mutex;
use rocksdb::{AsRawPtr as _, DB, Options};

use super::damage::is_damage;
use super::layout::FAMILIES;
use crate::read_back::Damage;

/// `BackgroundErrorReason::kCompaction`
const REASON_COMPACTION: u32 = 1;

/// Drop it before its database.
pub(super) struct CompactionDamage {
    listener: Arc<Listener>,
}

struct Listener {
    path: PathBuf,
    damage: Arc<OnceLock<Damage>>,
    /// Locked during each use, so that the database is never closed by one of its own threads.
    db: Mutex<Weak<DB>>,
}

impl CompactionDamage {
    /// Listens to the database that is opened in `path` with these options.
    #[expect(unsafe_code, reason = "the crate has no listeners")]
    pub(super) fn listen(options: &mut Options, path: &Path) -> CompactionDamage {
        let listener =
            Arc::new(Listener { path: path.into(), damage: Arc::default(), db: Mutex::default() });

        // SAFETY: `callbacks` owns one count of `listener`, and returns it in `release`. The
        // options take over `callbacks`, and are borrowed exclusively. RocksDB calls each of them
        // without a check, so none is null.
        unsafe {
            let callbacks = ffi::rocksdb_eventlistener_create(
                Arc::into_raw(Arc::clone(&listener)).cast_mut().cast(),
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
            ffi::rocksdb_options_add_eventlistener(options.as_raw_ptr(), callbacks);
        }

        CompactionDamage { listener }
    }

    /// A compaction that has failed before this call is repeated within a second, and ends then.
    /// Returns the place for the first damage.
    pub(super) fn attach(&self, db: &Arc<DB>) -> Arc<OnceLock<Damage>> {
        *self.listener.db.lock() = Arc::downgrade(db);
        Arc::clone(&self.listener.damage)
    }
}

impl Drop for CompactionDamage {
    fn drop(&mut self) {
        *self.listener.db.lock() = Weak::new();
    }
}

impl Listener {
    /// RocksDB would repeat the compaction forever, and make writes and flushes wait for it.
    fn end_compactions(&self, finding: String) {
        self.damage.get_or_init(|| Damage { path: self.path.clone(), finding });

        let attached = self.db.lock();
        let Some(db) = attached.upgrade() else { return };
        for family in FAMILIES.into_iter().filter_map(|name| db.cf_handle(name)) {
            // It takes effect even if the disk has no room for the file that lists the options.
            let _ = db.set_options_cf(family, &[("disable_auto_compactions", "true")]);
        }
    }
}

#[expect(unsafe_code, reason = "RocksDB calls it with pointers")]
unsafe extern "C" fn on_background_error(
    listener: *mut c_void,
    reason: u32,
    status: *mut ffi::rocksdb_status_ptr_t,
) {
    let mut error = std::ptr::null_mut();

    // SAFETY: `listener` is the pointer of `listen`, and `status` is valid during this call. The
    // error is a string of C that RocksDB has allocated for us, and is copied before it is freed.
    unsafe {
        ffi::rocksdb_status_ptr_get_error(status, &raw mut error);
        if error.is_null() {
            return;
        }

        let message = CStr::from_ptr(error).to_string_lossy().into_owned();
        ffi::rocksdb_free(error.cast());

        if reason == REASON_COMPACTION && is_damage(&message) {
            (*listener.cast::<Listener>()).end_compactions(message);
            ffi::rocksdb_reset_status(status);
        }
    }
}

#[expect(unsafe_code, reason = "RocksDB calls it with a pointer")]
unsafe extern "C" fn release(listener: *mut c_void) {
    // SAFETY: it is the pointer of `listen`, and RocksDB destroys a listener once.
    drop(unsafe { Arc::from_raw(listener.cast::<Listener>()) });
}

extern "C" fn ignore_job<T>(_: *mut c_void, _: *mut ffi::rocksdb_t, _: *const T) {}

extern "C" fn ignore_event<T>(_: *mut c_void, _: *const T) {}
