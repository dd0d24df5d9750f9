//! `check …`: writes for a while and judges the result.

mod datascale;
mod perf;

use clap::Subcommand;
use ctl_core::cluster::Context;
use ctl_core::failure::{Exit, Failure};

#[derive(Debug, Subcommand)]
pub(crate) enum Check {
    /// Writes for a minute, and checks throughput and latency.
    Perf(perf::Perf),
    /// Writes many keys, and prints how much memory the first member in `--endpoints` needs for them.
    Datascale(datascale::Datascale),
}

impl Check {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        match self {
            Check::Perf(perf) => perf.run(context).await,
            Check::Datascale(datascale) => datascale.run(context).await,
        }
    }
}

/// What `--load` stands for.
#[derive(Clone, Copy)]
struct Load {
    /// Writes per second, or keys.
    amount: u32,
    clients: usize,
}

impl Load {
    /// `amounts` are those of s, m, l and xl.
    fn named(name: &str, amounts: [u32; 4]) -> Result<Load, Failure> {
        let [small, medium, large, largest] = amounts;
        let (amount, clients) = match name {
            "s" | "small" => (small, 50),
            "m" | "medium" => (medium, 200),
            "l" | "large" => (large, 500),
            "xl" | "xLarge" => (largest, 1000),
            _ => return Err(Failure::new(Exit::BadFeature, format!("unknown load option {name}"))),
        };
        Ok(Load { amount, clients })
    }
}
