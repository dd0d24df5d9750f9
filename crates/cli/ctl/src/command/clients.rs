//! `clients`: who sends the requests, who watches, and who holds the locks. `top` and `explain` get their busiest client here.

mod report;

use std::ffi::OsString;
use std::time::Duration;

use clap::Args;
use conventions::duration;
use ctl_core::cluster::{Cluster, Context};
use ctl_core::failure::Failure;
use ctl_core::input::bytes;
use ctl_core::output::Text;
use metastore_proto::metastore::v1::{ClientListRequest, ClientListResponse, ClientOrder};
use serde_json::Value;

const ORDERS: [&str; 11] = [
    "requests", "read", "written", "watchers", "lag", "leases", "address", "user", "agent",
    "keyspace", "member",
];

/// The longest measurement that a member makes.
const INTERVAL_MAX: Duration = Duration::from_secs(60);
/// The longest one for the busiest client, which must fit into the time limit of any command.
const BUSIEST_INTERVAL_MAX: Duration = Duration::from_secs(2);

/// Lists the clients of all members, with their requests, watchers, leases and locks.
///
/// `clients --key KEY` shows who watches or holds a key or a lock.
#[derive(Args, Debug)]
pub(crate) struct Clients {
    /// Only who watches or holds this key, or the lock of this name. `--key` means the same, unless it belongs to `--cert`.
    #[arg(long, value_name = "KEY", add = crate::complete::keys())]
    for_key: Option<OsString>,
    /// The order of the clients.
    #[arg(long, value_parser = ORDERS, ignore_case = true, default_value = "requests")]
    sort_by: String,
    /// The most clients to list; 0 for all.
    #[arg(long, default_value = "100")]
    limit: u32,
    /// How long the rates are measured.
    #[arg(long, value_parser = duration::parse, default_value = "1s")]
    interval: Duration,
}

impl Clients {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        if !(Duration::from_millis(1)..=INTERVAL_MAX).contains(&self.interval) {
            return Err(Failure::arguments("--interval must be between 1ms and 1m"));
        }
        if self.for_key.as_ref().is_some_and(|key| key.is_empty()) {
            return Err(Failure::arguments("the key must not be empty"));
        }
        let has_key = self.for_key.is_some();
        let order = ClientOrder::from_str_name(&self.sort_by.to_uppercase()).unwrap_or_default();
        let request = ClientListRequest {
            interval_ms: milliseconds(self.interval),
            order: order.into(),
            limit: self.limit,
            key: self.for_key.map(bytes).unwrap_or_default().into(),
            counts_only: false,
        };
        let patient =
            context.waiting_at_least(context.options.command_timeout.saturating_add(self.interval));
        let list = fetch(&patient.connect().await?, request).await?;
        context.report(&report::text(&list, has_key), &report::json(&list))
    }
}

/// The client with the most requests. There is none if nobody sends any, if the server cannot tell, or if the user may not ask.
pub(super) struct Busiest(ClientListResponse);

impl Busiest {
    pub(super) async fn measure(cluster: Option<&Cluster>, interval: Duration) -> Busiest {
        let Some(cluster) = cluster else { return Busiest(ClientListResponse::default()) };
        let interval_ms = milliseconds(interval.min(BUSIEST_INTERVAL_MAX));
        let request =
            ClientListRequest { interval_ms, limit: 1, counts_only: true, ..Default::default() };
        let mut list = fetch(cluster, request).await.unwrap_or_default();
        list.clients.retain(|client| client.requests_per_second > 0.0);
        Busiest(list)
    }

    /// Adds it to the text, and returns it as JSON.
    pub(super) fn add(&self, text: &mut Text) -> Value {
        let Some(client) = self.0.clients.first() else { return Value::Null };
        text.line(report::busiest(client));
        report::add_missing(text, &self.0);
        report::client_json(client)
    }
}

async fn fetch(
    cluster: &Cluster,
    request: ClientListRequest,
) -> Result<ClientListResponse, Failure> {
    let list = cluster.call(request).await;
    list.map_err(|failure| match failure.is_unknown_call() {
        true => Failure::error("this member does not count its clients")
            .advise("It is etcd. Name a member of MetaStore in `--endpoints`."),
        false => failure,
    })
}

fn milliseconds(interval: Duration) -> u32 {
    u32::try_from(interval.as_millis()).unwrap_or(u32::MAX)
}

#[test]
fn each_order_is_one_of_the_protocol() {
    assert!(ORDERS.iter().all(|it| ClientOrder::from_str_name(&it.to_uppercase()).is_some()));
}
