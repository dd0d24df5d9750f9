//! The comparison finds differences: each fault that is injected into the answers is reported.

use std::collections::BTreeSet;

use compat::driver::Driver;
use compat::fault::Fault;
use compat::generate::{self, Generator, Profile};
use compat::step::{Step, WatchAction};
use testkit::block_on;

use super::pair;

/// Every fault finds an answer to change within this many steps.
const STEPS_MAX: usize = 20_000;

#[test]
fn every_injected_fault_is_found() {
    let Some(pair) = pair("memory") else { return };
    block_on(async {
        let profile = Profile::of(0);
        let mut driver = pair.start(&profile).await.expect("both servers start");
        let mut generator = Generator::new(3, profile);
        let mut places = BTreeSet::new();
        for fault in Fault::ALL {
            places.insert(find(&mut driver, &mut generator, fault).await);
        }
        // Different faults are reported at different places.
        assert!(places.len() >= 10, "{places:?}");
    });
}

/// Injects a fault, runs steps until it has changed an answer, and returns where it was reported.
async fn find(driver: &mut Driver, generator: &mut Generator, fault: Fault) -> String {
    driver.set_fault(Some(fault));
    for _ in 0..STEPS_MAX {
        // Restarts are slow and not needed here.
        let step = match generator.step(&driver.state) {
            Step::Restart(_) => Step::Settle,
            step => step,
        };
        driver.step(&step).await.expect("both servers go on");
        if driver.has_injected() {
            // Watches are compared when no request is in flight.
            driver.step(&Step::Settle).await.expect("both servers go on");
            break;
        }
        assert!(driver.found.is_empty(), "a difference before {fault:?}: {}", driver.found[0]);
    }
    assert!(driver.has_injected(), "{fault:?} has changed no answer");
    let found = std::mem::take(&mut driver.found);
    driver.set_fault(None);
    // A stream with an additional response would differ in all later steps.
    for slot in 0..generate::STREAMS_COUNT {
        let step = Step::Watch { slot, action: WatchAction::Drop };
        driver.step(&step).await.expect("both servers go on");
    }
    driver.found.clear();
    let Some(first) = found.first() else { panic!("{fault:?} was not found") };
    first.difference.place.chars().filter(|c| !c.is_ascii_digit()).collect()
}
