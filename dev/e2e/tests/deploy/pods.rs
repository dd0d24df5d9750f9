//! Installs and upgrades the chart in `deploy/helm`, and runs its pods as processes.
//!
//! ```text
//! release      Helm: renders the chart, runs its hooks, and waits
//! controller   Kubernetes: the StatefulSet, Jobs, and the names of Services
//! pod          the kubelet: init containers, volumes, users, restarts and probes
//! sandbox      the node: a private network and private mounts, so the chart's ports, names and paths stay as they are
//! ```
//!
//! These modules imitate only what the chart uses. They have no scheduler, no resource limits and no cache of DNS, and a failed liveness
//! probe restarts nothing. Helm's `lookup` finds nothing here.
//! `compat::chart` checks the rendered objects themselves.

mod client;
mod controller;
mod installs;
mod outages;
mod pod;
mod release;
mod sandbox;
mod strangers;
mod upgrades;
mod writer;
