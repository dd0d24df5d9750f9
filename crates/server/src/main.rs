//! The MetaStore server: see `metastore --help`.

use std::io::Write as _;
use std::process::ExitCode;

use server::cli::{self, Outcome};
use server::{backup, offline, run, telemetry};

// Measured: a tenth less CPU per request than the system's allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    let (program, loaded) = match cli::from_process() {
        Outcome::Start(program, loaded) => (program, loaded),
        Outcome::Backup(words) => return ExitCode::from(backup::run(&words)),
        Outcome::Offline(words) => return ExitCode::from(offline::run(&words)),
        Outcome::Ctl(words) => return ctl::run(words),
        Outcome::Print { stdout, stderr, code } => {
            // An error means that the reader has closed the output.
            let _ = std::io::stdout().write_all(stdout.as_bytes());
            let _ = std::io::stderr().write_all(stderr.as_bytes());
            return ExitCode::from(code);
        }
    };
    let log = match telemetry::start(&loaded.config.logging, program, &loaded.notices) {
        Ok(log) => log,
        Err(error) => {
            let error = anyhow::Error::new(error);
            let _ = writeln!(std::io::stderr(), "{}: {error:#}", program.name());
            return ExitCode::FAILURE;
        }
    };
    let ended = run::run(&loaded);
    // The reason for the end is the last line: everything before it is written first.
    drop(log);
    if let Err(error) = &ended {
        tracing::error!(target: telemetry::FATAL, "{error:#}");
    }
    // A normal exit destroys the static objects of RocksDB, and a hash or a backup that still reads from it would crash.
    signal_hook::low_level::exit(i32::from(ended.is_err()))
}
