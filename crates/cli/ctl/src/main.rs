//! `metastorectl`, and `etcdctl` if it is called so.

use std::process::ExitCode;

fn main() -> ExitCode {
    static_link::ignore_host_modules();
    conventions::signals::install_defaults();
    ctl::run(std::env::args_os(), ctl::Host::Separate)
}
