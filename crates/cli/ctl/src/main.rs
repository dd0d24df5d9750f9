//! `metastorectl`, and `etcdctl` if it is called so.

use std::process::ExitCode;

fn main() -> ExitCode {
    standalone::ignore_host_modules();
    interop::signals::install_defaults();
    ctl::run(std::env::args_os(), ctl::Host::Separate)
}
