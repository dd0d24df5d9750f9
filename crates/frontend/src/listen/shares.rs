//! The limits on connections of each endpoint: a share of those that the process may have.
//!
//! ```text
//! 1000 connections ─┬▶ monitoring    125: an eighth at most
//!                   └▶ clients       875, of which one address gets half
//! ```

use std::sync::Arc;

use super::slots::ConnectionSlots;
use super::sources::Sources;
use super::{Endpoint, ListenSettings};

/// A share of the connections for an endpoint without clients is at most one of so many.
pub(super) const SHARES_MIN: usize = 8;

/// The limits of all endpoints. They can change while connections are open. Clones share them.
#[derive(Clone, Debug)]
pub struct ConnectionLimits(Arc<[EndpointLimits]>);

/// The limits of one endpoint.
#[derive(Clone, Debug)]
pub(super) struct EndpointLimits {
    is_for_clients: bool,
    pub(super) slots: ConnectionSlots,
    pub(super) sources: Sources,
}

impl ConnectionLimits {
    pub(super) fn new(endpoints: &[Endpoint], settings: &ListenSettings) -> ConnectionLimits {
        let is_for_clients = |endpoint: &Endpoint| endpoint.routes.grpc.is_some();
        let kinds: Vec<bool> = endpoints.iter().map(is_for_clients).collect();
        let limits = kinds.iter().map(|&is_for_clients| {
            let count = share(&kinds, is_for_clients, settings.connections_max);
            let sources = Sources::new(of_source(count, settings));
            EndpointLimits { is_for_clients, slots: ConnectionSlots::new(count), sources }
        });
        ConnectionLimits(limits.collect())
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &EndpointLimits> {
        self.0.iter()
    }

    /// Uses the limits of these settings from now on. Connections above them stay open, and new ones wait.
    ///
    /// # Panics
    /// Outside of a runtime.
    pub fn set(&self, settings: &ListenSettings) {
        let kinds: Vec<bool> = self.iter().map(|limits| limits.is_for_clients).collect();
        for limits in self.iter() {
            let count = share(&kinds, limits.is_for_clients, settings.connections_max);
            limits.slots.resize(count);
            limits.sources.set_max(of_source(count, settings));
        }
    }
}

/// How many connections an endpoint may have. Those without gRPC are for members, monitoring and the like: each gets a small
/// share, and clients the rest. `kinds` tells of each endpoint whether it is for clients.
fn share(kinds: &[bool], is_for_clients: bool, connections_max: usize) -> usize {
    let clients_count = kinds.iter().filter(|is_for_clients| **is_for_clients).count();
    let others_count = kinds.len() - clients_count;
    let other = connections_max / (2 * others_count).max(SHARES_MIN);
    let client = (connections_max - other * others_count) / clients_count.max(1);
    if is_for_clients { client } else { other }.max(1)
}

fn of_source(count: usize, settings: &ListenSettings) -> usize {
    settings.source_connections_max.unwrap_or(count / 2).max(1)
}

#[test]
fn clients_get_what_the_other_endpoints_leave() {
    let of = |kinds: &[bool], max| -> Vec<usize> {
        kinds.iter().map(|is_for_clients| share(kinds, *is_for_clients, max)).collect()
    };
    assert_eq!(of(&[true], 1000), [1000]);
    assert_eq!(of(&[true, false], 1000), [875, 125]);
    assert_eq!(of(&[true, true, false], 1000), [437, 437, 125]);
    assert_eq!(of(&[true, false], 1), [1, 1]);
}
