//! What the programs need of the C library and of [the allocators](allocator), behind safe
//! functions. [`adapt_to_host`] lets them run on hosts that are older or newer than that library.
//!
//! glibc loads the modules that `/etc/nsswitch.conf` names. They are built for the host's version of glibc, and can crash a program
//! that contains another version.

pub mod allocator;
#[cfg(target_os = "linux")]
mod system_calls;

/// It must come before the first thread, and the first lookup of a name.
pub fn adapt_to_host() {
    ignore_host_modules();

    #[cfg(target_os = "linux")]
    system_calls::report_new_ones_as_missing();
}

/// Restricts glibc to the code that the program contains.
///
/// A program that is linked dynamically has the libraries of its host, and keeps following their configuration.
fn ignore_host_modules() {
    if cfg!(target_feature = "crt-static") {
        #[cfg(target_env = "gnu")]
        use_built_in_name_services();
    }
}

/// glibc contains the services `files` and `dns` since version 2.34.
#[cfg(target_env = "gnu")]
#[expect(unsafe_code, reason = "only a function of C changes this setting")]
fn use_built_in_name_services() {
    use std::ffi::{c_char, c_int};

    unsafe extern "C" {
        fn __nss_configure_lookup(database: *const c_char, services: *const c_char) -> c_int;
    }

    for (database, services) in [
        (c"hosts", c"files dns"),
        (c"services", c"files"),
        (c"passwd", c"files"),
        (c"group", c"files"),
    ] {
        // SAFETY: both are static strings of C. The call fails only for an unknown database, or without memory.
        unsafe { __nss_configure_lookup(database.as_ptr(), services.as_ptr()) };
    }
}
