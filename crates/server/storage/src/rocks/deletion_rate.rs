//! Lets RocksDB delete its files one at a time. A file system that discards their blocks delays the syncs of the log meanwhile.

use std::path::Path;

use rocksdb::{AsRawPtr as _, Env, Error, Options};

use crate::files::names_in;

/// Much faster than compactions write, so their inputs are gone within a second.
const DELETED_BYTES_PER_S: i64 = 256 << 20;

#[expect(unsafe_code, reason = "the crate has no function for this option")]
pub(super) fn set(options: &mut Options) -> Result<(), Error> {
    let env = Env::new()?;
    // SAFETY: both pointers are valid during these calls, and the options are borrowed exclusively. The manager keeps only the
    // default environment, which is never freed. The options share its ownership, so our handle can be destroyed.
    unsafe {
        let manager = librocksdb_sys::rocksdb_sst_file_manager_create(env.as_raw_ptr());
        librocksdb_sys::rocksdb_sst_file_manager_set_delete_rate_bytes_per_second(
            manager,
            DELETED_BYTES_PER_S,
        );
        // By default, the limit ends while a quarter of the files waits, as after each compaction of a small engine.
        librocksdb_sys::rocksdb_sst_file_manager_set_max_trash_db_ratio(manager, 1.0);
        librocksdb_sys::rocksdb_options_set_sst_file_manager(options.as_raw_ptr(), manager);
        librocksdb_sys::rocksdb_sst_file_manager_destroy(manager);
    }
    Ok(())
}

/// Deletes the files that were still waiting when RocksDB was closed. RocksDB would keep them until
/// it is opened again, so a command that rewrites the files would take space instead of freeing it.
pub(super) fn finish(folder: &Path) {
    let names = names_in(folder).unwrap_or_default();
    for name in names.iter().filter(|name| name.ends_with(".trash")) {
        // After a failure, RocksDB deletes the file at the next startup.
        let _ = std::fs::remove_file(folder.join(name));
    }
}
