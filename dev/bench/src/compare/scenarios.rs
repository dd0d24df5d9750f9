//! The loads of the comparison, and their targets.

use std::time::Duration;

use workload::Workload;

use crate::deployment::{Layout, Links};
use Figure::{ContextSwitches, Cpu, DiskBytes, Memory, P50, SystemCalls};
use Target::{AtMost, RatioMax, RatioMin};

/// Of all workloads but that of Kubernetes. Keys have 32 bytes.
pub(super) const VALUE_BYTES: usize = 256;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Server {
    Etcd,
    Memory,
    Rocks,
    /// Responds to the same messages and does nothing else: the cost of HTTP/2 and the kernel.
    Bare,
}

impl Server {
    pub(super) const ALL: [Server; 4] = [Server::Etcd, Server::Memory, Server::Rocks, Server::Bare];

    pub(super) fn name(self) -> &'static str {
        match self {
            Server::Etcd => "etcd",
            Server::Memory => "MetaStore",
            Server::Rocks => "RocksDB",
            Server::Bare => "bare gRPC",
        }
    }
}

/// Cases that run on the same cluster, in their order.
#[derive(Debug)]
pub(super) struct Scenario {
    pub(super) name: &'static str,
    pub(super) layout: Layout,
    cases: &'static [Case],
}

impl Scenario {
    pub(super) fn cases_of(&self, server: Server) -> impl Iterator<Item = &'static Case> + use<> {
        let is_compared = matches!(server, Server::Etcd | Server::Memory);
        self.cases.iter().filter(move |case| is_compared || case.others.contains(&server))
    }
}

#[derive(Debug)]
pub(super) struct Case {
    pub(super) name: &'static str,
    pub(super) workload: Workload,
    pub(super) rate: Rate,
    pub(super) time: Duration,
    pub(super) clients: usize,
    /// Each member gets at least one, unless there is only one client.
    pub(super) connections: usize,
    pub(super) keys: u32,
    pub(super) watch_streams: usize,
    pub(super) stream_watchers: usize,
    /// The servers besides etcd and the memory engine.
    others: &'static [Server],
    pub(super) targets: &'static [(Figure, Target)],
    pub(super) is_in_chart: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rate {
    /// The clients are connected and send nothing.
    Idle,
    /// Requests per second.
    Fixed(u32),
    Highest,
    /// For so many requests, so that all servers end with the same data.
    HighestFor(u64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Figure {
    Rate,
    P50,
    Cpu,
    SystemCalls,
    ContextSwitches,
    Allocations,
    Syncs,
    DiskBytes,
    Memory,
}

/// Ratios are to etcd.
#[derive(Clone, Copy, Debug)]
pub(super) enum Target {
    RatioMax(f64),
    RatioMin(f64),
    AtMost(f64),
}

const MANY_CLIENTS: Case = Case {
    name: "",
    workload: Workload::Put,
    rate: Rate::Highest,
    time: Duration::from_secs(2),
    clients: 1000,
    connections: 100,
    keys: 10_000,
    watch_streams: 1,
    stream_watchers: 1,
    others: &[],
    targets: &[],
    is_in_chart: false,
};

const ONE_CLIENT: Case = Case { clients: 1, connections: 1, ..MANY_CLIENTS };

const KUBERNETES: Case = Case {
    workload: Workload::Kubernetes,
    clients: 300,
    connections: 3,
    is_in_chart: true,
    ..MANY_CLIENTS
};

const BOTH_OTHERS: &[Server] = &[Server::Rocks, Server::Bare];

const ONE: Layout = Layout { members: 1, links: Links::Plain, has_slow_syncs: false };
const THREE: Layout = Layout { members: 3, ..ONE };
const THREE_WITH_TLS: Layout = Layout { links: Links::AllTls, ..THREE };

pub(super) const SCENARIOS: [Scenario; 5] = [
    Scenario { name: "kubernetes", layout: THREE_WITH_TLS, cases: &REAL_RATES },
    Scenario {
        name: "slow-syncs",
        layout: Layout { has_slow_syncs: true, ..THREE_WITH_TLS },
        cases: &SLOW_SYNCS,
    },
    Scenario { name: "one", layout: ONE, cases: &ONE_MEMBER },
    Scenario { name: "three", layout: THREE, cases: &THREE_MEMBERS },
    Scenario { name: "watches", layout: ONE, cases: &WATCHES },
];

const REAL_RATES: [Case; 4] = [
    Case {
        name: "Kubernetes, 1,000 writes/s",
        rate: Rate::Fixed(1000),
        time: Duration::from_secs(5),
        targets: &[
            (Cpu, RatioMax(0.45)),
            (SystemCalls, AtMost(30.0)),
            (ContextSwitches, AtMost(12.0)),
        ],
        ..KUBERNETES
    },
    Case {
        name: "Kubernetes, 200 writes/s",
        rate: Rate::Fixed(200),
        time: Duration::from_secs(6),
        targets: &[(Cpu, RatioMax(0.4)), (P50, RatioMax(0.6)), (DiskBytes, RatioMax(1.0))],
        ..KUBERNETES
    },
    Case {
        name: "Kubernetes, idle",
        rate: Rate::Idle,
        time: Duration::from_secs(6),
        targets: &[(Cpu, RatioMax(0.25))],
        ..KUBERNETES
    },
    Case {
        name: "Kubernetes, highest rate",
        rate: Rate::HighestFor(30_000),
        others: &[Server::Rocks],
        targets: &[(Figure::Rate, RatioMin(3.5)), (Cpu, RatioMax(0.2)), (Memory, RatioMax(0.8))],
        ..KUBERNETES
    },
];

const SLOW_SYNCS: [Case; 1] = [Case {
    name: "Kubernetes, 200 writes/s, slow syncs",
    rate: Rate::Fixed(200),
    time: Duration::from_secs(6),
    others: &[Server::Rocks],
    targets: &[(P50, RatioMax(0.5))],
    is_in_chart: false,
    ..KUBERNETES
}];

const ONE_MEMBER: [Case; 7] = [
    Case { name: "put, one client", targets: &[(P50, RatioMax(0.8))], ..ONE_CLIENT },
    Case {
        name: "put",
        others: BOTH_OTHERS,
        targets: &[(Figure::Rate, RatioMin(2.0)), (Cpu, RatioMax(0.18))],
        is_in_chart: true,
        ..MANY_CLIENTS
    },
    Case {
        name: "transaction",
        workload: Workload::Txn,
        targets: &[(Figure::Rate, RatioMin(2.0)), (Cpu, RatioMax(0.18))],
        ..MANY_CLIENTS
    },
    Case {
        name: "get",
        workload: Workload::Get,
        others: BOTH_OTHERS,
        targets: &[(Figure::Rate, RatioMin(1.6)), (Cpu, RatioMax(0.14))],
        is_in_chart: true,
        ..MANY_CLIENTS
    },
    Case {
        name: "range of 1,000 keys",
        workload: Workload::ListAll,
        clients: 64,
        connections: 10,
        keys: 1000,
        others: &[Server::Rocks],
        targets: &[(Figure::Rate, RatioMin(2.5))],
        ..MANY_CLIENTS
    },
    Case { name: "keep-alive", workload: Workload::KeepAlive, ..MANY_CLIENTS },
    Case {
        name: "lease grant",
        workload: Workload::Grant,
        targets: &[(Figure::Rate, RatioMin(2.0))],
        ..MANY_CLIENTS
    },
];

const THREE_MEMBERS: [Case; 4] = [
    Case {
        name: "three members: put, one client",
        targets: &[(P50, RatioMax(0.55)), (Cpu, RatioMax(0.4))],
        is_in_chart: true,
        ..ONE_CLIENT
    },
    Case { name: "three members: put", targets: &[(Figure::Rate, RatioMin(2.2))], ..MANY_CLIENTS },
    Case {
        name: "three members: transaction",
        workload: Workload::Txn,
        targets: &[(Figure::Rate, RatioMin(2.2))],
        ..MANY_CLIENTS
    },
    Case {
        name: "three members: get",
        workload: Workload::Get,
        targets: &[(Figure::Rate, RatioMin(3.0))],
        ..MANY_CLIENTS
    },
];

const WATCHES: [Case; 2] = [
    Case {
        name: "put to 1,000 watch streams",
        workload: Workload::Watch,
        connections: 100,
        watch_streams: 1000,
        targets: &[(P50, RatioMax(0.8)), (Cpu, RatioMax(0.33))],
        is_in_chart: true,
        ..ONE_CLIENT
    },
    Case {
        name: "put to 1,000 watchers on 10 streams",
        workload: Workload::Watch,
        connections: 10,
        watch_streams: 10,
        stream_watchers: 100,
        targets: &[(Figure::Rate, RatioMin(1.5))],
        ..ONE_CLIENT
    },
];
