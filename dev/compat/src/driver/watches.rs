//! Steps with watch streams.

use anyhow::Result;
use testkit::grpc::Call;

use super::Driver;
use crate::explained::{self, Comparison};
use crate::schema;
use crate::step::{Step, WatchAction};
use crate::watching::{Observed, WatchPair};

impl Driver {
    /// Executes an action on a stream while no write is in flight.
    pub(super) async fn watch(
        &mut self,
        step: &Step,
        slot: usize,
        action: &WatchAction,
    ) -> Result<()> {
        self.advance(step).await;
        if !self.streams.contains_key(&slot) {
            let mut pair = WatchPair::open(self.etcd.link(slot), self.subject.link(slot)).await?;
            pair.set_fault(self.fault);
            self.streams.insert(slot, pair);
        }
        let pair = self.streams.get_mut(&slot).expect("opened above");
        let observed = match action {
            WatchAction::Send(request) => {
                self.coverage.sent(&schema::dynamic("etcdserverpb.WatchRequest", request));
                pair.send(request, &self.log).await
            }
            WatchAction::HalfClose => {
                pair.half_close();
                self.state.half_closed.insert(slot);
                Observed::default()
            }
            WatchAction::Drop => {
                let observed = pair.settle(&self.log).await;
                self.has_injected |= pair.has_injected();
                self.streams.remove(&slot);
                self.state.half_closed.remove(&slot);
                observed
            }
        };
        let is_behind = observed.is_behind;
        self.observe(step, observed);
        if is_behind {
            let recorders_count = self.recorders.len();
            let observed = self.recorders[slot % recorders_count].pass(&self.log).await;
            self.observe(step, observed);
        }
        self.state.watchers.remove(&slot);
        if let Some(pair) = self.streams.get(&slot) {
            self.state.watchers.insert(slot, pair.ids().collect());
        }
        Ok(())
    }

    /// Waits until the log contains all events.
    async fn advance(&mut self, step: &Step) {
        for index in 0..self.recorders.len() {
            let recorder = &mut self.recorders[index];
            let observed = recorder.advance(self.state.revision, &mut self.log).await;
            self.observe(step, observed);
        }
    }

    /// Compares what all streams have received.
    pub(super) async fn settle(&mut self, step: &Step) {
        self.advance(step).await;
        let slots: Vec<usize> = self.streams.keys().copied().collect();
        for slot in slots {
            let pair = self.streams.get_mut(&slot).expect("its key was taken above");
            let observed = pair.settle(&self.log).await;
            self.observe(step, observed);
        }
    }

    fn observe(&mut self, step: &Step, observed: Observed) {
        let name = "etcdserverpb.WatchResponse";
        for (one, other) in &observed.responses {
            self.coverage.answered(&schema::dynamic(name, one), &schema::dynamic(name, other));
        }
        self.coverage.answer("/etcdserverpb.Watch/Watch", 0);
        let call = Call { path: "/etcdserverpb.Watch/Watch".to_owned(), ..Call::default() };
        for difference in observed.differences {
            let comparison = Comparison {
                state: &self.state,
                call: &call,
                etcd: None,
                subject: None,
                difference: &difference,
            };
            match explained::explanation(comparison) {
                Some(name) => *self.explained.entry(name).or_default() += 1,
                None => self.report(step.to_string(), difference),
            }
        }
    }
}
