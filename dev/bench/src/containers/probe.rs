//! Another client, on its own connections: it puts a small value and watches for the event.

use std::cell::{Cell, RefCell};

use anyhow::{Result, ensure};
use metastore_proto::etcdserverpb::{PutRequest, PutResponse};
use testkit::http1;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout, timeout_at};

use super::retrying::{Target, is_no_space};
use super::watcher::Watcher;
use crate::client::method;

/// The size of a setting. A member that is short of memory may still pass tiny messages.
const VALUE_BYTES: usize = 2000;

pub(super) struct Probe<'a> {
    target: &'a Target,
    findings: RefCell<Findings>,
    /// Each check has its own key, because checks can overlap.
    checks: Cell<u64>,
}

/// The worst results over all checks and members. `None` means that no check has ended.
#[derive(Clone, Copy, Default)]
pub(super) struct Findings {
    pub(super) during: Option<Service>,
    pub(super) after: Option<Service>,
    /// A check has failed despite retries, while `/health` was green and no alarm was listed.
    pub(super) has_failed_while_green: bool,
}

/// The result of a check, from the best to the worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Service {
    Works,
    NoSpace,
    NoWatch,
    NoPut,
}

impl Findings {
    /// `NOSPACE` is not a failure here: the load decides whether the store may be full.
    pub(super) fn has_failed(self) -> bool {
        self.during.max(self.after) > Some(Service::NoSpace)
    }
}

impl<'a> Probe<'a> {
    pub(super) fn new(target: &'a Target) -> Probe<'a> {
        Probe { target, findings: RefCell::default(), checks: Cell::new(0) }
    }

    pub(super) async fn check_during_load(&self) {
        // Further checks would only make the cell longer.
        if self.findings().has_failed_while_green {
            return;
        }

        let service = self.check_members().await;
        let mut findings = self.findings.borrow_mut();
        findings.during = findings.during.max(Some(service));
    }

    pub(super) async fn check_after_load(&self) {
        let service = self.check_members().await;
        self.findings.borrow_mut().after = Some(service);
    }

    pub(super) fn findings(&self) -> Findings {
        *self.findings.borrow()
    }

    async fn check_members(&self) -> Service {
        let patience = self.target.patience;
        let mut worst = Service::Works;
        for member in 0..self.target.addresses.len() {
            let service = self.check(member).await.unwrap_or(Service::NoPut);
            worst = worst.max(service);

            if service > Service::NoSpace
                && matches!(timeout(patience, self.is_green(member)).await, Ok(Ok(true)))
            {
                self.findings.borrow_mut().has_failed_while_green = true;
                break;
            }
        }
        worst
    }

    /// An error means that the put has failed.
    async fn check(&self, member: usize) -> Result<Service> {
        let patience = self.target.patience;
        let client = self.target.connect(member).await?;
        let key = format!("probe/{}/", self.checks.replace(self.checks.get() + 1));
        let watcher = timeout(patience, Watcher::create(&client, &key, 0)).await;

        let value = vec![b'x'; VALUE_BYTES].into();
        let put = PutRequest { key: key.into(), value, ..Default::default() };
        let deadline = Instant::now() + patience;
        while let Err(error) =
            timeout_at(deadline, client.call::<PutResponse>(method::PUT, &put)).await?
        {
            ensure!(is_no_space(&error), error);
            // Without an alarm, either it has just been cleared or the member hides its state.
            if !client.alarms().await?.is_empty() {
                return Ok(Service::NoSpace);
            }
        }

        let Ok(Ok(mut watcher)) = watcher else { return Ok(Service::NoWatch) };
        match timeout(patience, watcher.expect_put(&put.key, &put.value)).await {
            Ok(Ok(())) => Ok(Service::Works),
            _ => Ok(Service::NoWatch),
        }
    }

    async fn is_green(&self, member: usize) -> Result<bool> {
        let mut socket = TcpStream::connect(self.target.addresses[member]).await?;
        socket.write_all(http1::request("GET /health", "", "").as_bytes()).await?;
        let mut received = Vec::new();
        socket.read_to_end(&mut received).await?;
        let is_healthy = http1::Response::parse(&received)?.status == 200;

        // A member that refuses to list its alarms has not listed one.
        let client = self.target.connect(member).await?;
        let alarms = timeout(self.target.patience / 2, client.alarms()).await;
        Ok(is_healthy && !matches!(alarms, Ok(Ok(alarms)) if !alarms.is_empty()))
    }
}
