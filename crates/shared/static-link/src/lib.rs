//! Keeps a static program from loading the shared libraries of its host.
//!
//! glibc loads the modules that `/etc/nsswitch.conf` names. They are built for the host's version of glibc, and can crash a program
//! that contains another version.

/// Restricts glibc to the code that the program contains. It must come before the first lookup of a name.
///
/// A program that is linked dynamically has the libraries of its host, and keeps following their configuration.
pub fn ignore_host_modules() {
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
