//! The seeds that `make test` runs. `make test-full` runs ten times as many, in `cluster`.

use sim::cluster::run;
use sim::shrink::Replay;

#[test]
fn clusters_keep_their_promises_under_faults() {
    // No other test has these seeds.
    for seed in 100_000..100_020 {
        if let Err(broken) = run(seed) {
            panic!("{broken}\n{}", Replay::of_seed(seed));
        }
    }
}
