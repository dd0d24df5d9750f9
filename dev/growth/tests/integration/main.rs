//! No operation makes the applier grow by more than its price.

use growth::{Arrival, Values, measure_all};

fn stays_within_its_prices(values: Values, arrival: Arrival) {
    let findings = measure_all(values, arrival);
    findings.iter().for_each(|finding| eprintln!("{finding}"));

    let faults: Vec<_> =
        findings.iter().filter(|it| it.is_fault()).map(|it| it.to_string()).collect();
    assert!(faults.is_empty(), "{}", faults.join("\n"));

    // A row that is refused would pass, too.
    for finding in findings.iter().filter(|it| it.price > 8 && !it.name.contains("lease")) {
        assert!(finding.for_each_key.stays >= 10, "it has had no effect: {finding}");
    }
}

#[test]
fn a_running_member_with_files_stays_within_its_prices() {
    stays_within_its_prices(Values::InFiles, Arrival::Live);
}

#[test]
fn a_catch_up_with_files_stays_within_its_prices() {
    stays_within_its_prices(Values::InFiles, Arrival::Backlog);
}

#[test]
fn a_replay_with_files_stays_within_its_prices() {
    stays_within_its_prices(Values::InFiles, Arrival::Replay);
}

#[test]
fn a_running_member_in_memory_stays_within_its_prices() {
    stays_within_its_prices(Values::InMemory, Arrival::Live);
}

#[test]
fn a_catch_up_in_memory_stays_within_its_prices() {
    stays_within_its_prices(Values::InMemory, Arrival::Backlog);
}

#[test]
fn a_replay_in_memory_stays_within_its_prices() {
    stays_within_its_prices(Values::InMemory, Arrival::Replay);
}
