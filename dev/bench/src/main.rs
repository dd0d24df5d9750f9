//! The program `bench`; see the library.

// The client shares the machine with the server and should use little of it.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> anyhow::Result<()> {
    bench::run(std::env::args_os(), &mut std::io::stdout().lock())
}
