//! The MetaStore server: see `metastore --help`.

use std::io::Write as _;
use std::process::ExitCode;

use backup::offline;
use c_runtime::allocator::Allocator;
use metastore::cli::{self, Outcome};
use metastore::process;
use telemetry::allocations::CountingAllocator;

// A request allocates on one thread and frees on another, which takes the system's allocator more CPU time.
#[global_allocator]
static ALLOCATOR: CountingAllocator<Allocator> = CountingAllocator(Allocator);

fn main() -> ExitCode {
    c_runtime::adapt_to_host();
    c_runtime::allocator::shorten_purge_delay();
    conventions::signals::install_defaults();
    let (program, loaded) = match cli::from_process() {
        Outcome::Start(program, loaded) => (program, loaded),
        Outcome::Backup(words) => return ExitCode::from(backup::run(&words)),
        Outcome::Offline(words) => return ExitCode::from(offline::run(&words)),
        Outcome::Ctl(words) => return ctl::run(words, ctl::Host::Server),
        Outcome::Setup(words) => return setup::run(words),
        Outcome::Version(program) => {
            let text = program.version_text(git_commit::git_commit!());
            let _ = std::io::stdout().write_all(text.as_bytes());
            return ExitCode::SUCCESS;
        }
        Outcome::Print { stdout, stderr, code } => {
            // An error means that the reader has closed the output.
            let _ = std::io::stdout().write_all(stdout.as_bytes());
            let _ = std::io::stderr().write_all(stderr.as_bytes());
            return ExitCode::from(code);
        }
    };
    process::run_process(program, &loaded)
}
