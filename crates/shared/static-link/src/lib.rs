//! Keeps a static program from loading the shared libraries of its host.
//!
//! glibc loads the modules that `/etc/nsswitch.conf` names, and OpenSSL the providers that its configuration names. They are built for
//! the host's versions of these libraries, and can crash a program that contains other versions.

/// `OPENSSL_INIT_NO_LOAD_CONFIG`, which the bindings lack.
const NO_LOAD_CONFIG: u64 = 0x80;

/// Restricts glibc and OpenSSL to the code that the program contains. It must come before their first use.
///
/// A program that is linked dynamically has the libraries of its host, and keeps following their configuration.
#[expect(unsafe_code, reason = "only a function of C changes this setting")]
pub fn ignore_host_modules() {
    if cfg!(target_feature = "crt-static") {
        #[cfg(target_env = "gnu")]
        use_built_in_name_services();
        // SAFETY: the settings may be null. After a failure, each later use of OpenSSL returns an error.
        unsafe {
            openssl_sys::OPENSSL_init_ssl(
                NO_LOAD_CONFIG | openssl_sys::OPENSSL_INIT_NO_ATEXIT,
                std::ptr::null(),
            )
        };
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
