//! Comparisons that need time or a prepared state: progress notifications, expiring leases, a full member,
//! permissions, slow watchers, a stop.

use compat::run::Pair;
use compat::scenario::Scenario;
use testkit::block_on;

use super::{keyspace, pair};

macro_rules! scenarios {
    ($($name:ident: $scenario:ident)*) => {$(
        mod $name {
            use super::*;

            #[test]
            fn equal_with_the_memory_engine() {
                compare(Scenario::$scenario, pair("memory"));
            }

            #[test]
            fn equal_with_rocksdb() {
                compare(Scenario::$scenario, pair("rocksdb"));
            }

            #[test]
            fn equal_in_a_keyspace_with_the_memory_engine() {
                compare(Scenario::$scenario, keyspace::pair("memory"));
            }

            #[test]
            fn equal_in_a_keyspace_with_rocksdb() {
                compare(Scenario::$scenario, keyspace::pair("rocksdb"));
            }

            #[test]
            fn an_injected_fault_is_found() {
                find_fault(Scenario::$scenario);
            }
        }
    )*};
}

scenarios! {
    progress_notifications: Progress
    expiring_leases: Expiry
    a_full_member: Quota
    permissions_of_users: Permissions
    a_slow_watcher: SlowWatcher
    a_stop: Stop
}

fn compare(scenario: Scenario, pair: Option<Pair>) {
    let Some(pair) = pair else { return };
    let found = block_on(scenario.run(&pair, None)).expect("both servers run");
    let lines: Vec<String> = found.iter().map(ToString::to_string).collect();
    assert!(found.is_empty(), "{scenario}\n{}", lines.join("\n"));
}

fn find_fault(scenario: Scenario) {
    let Some(pair) = pair("memory") else { return };
    let fault = scenario.fault();
    let found = block_on(scenario.run(&pair, Some(fault))).expect("both servers run");
    assert!(!found.is_empty(), "{fault:?} was not found in {scenario}");
}
