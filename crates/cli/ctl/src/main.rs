//! `metastorectl`, and `etcdctl` if it is called so.

use std::process::ExitCode;

fn main() -> ExitCode {
    c_runtime::adapt_to_host();
    conventions::signals::install_defaults();
    ctl::run(std::env::args_os(), ctl::Host::Separate)
}
