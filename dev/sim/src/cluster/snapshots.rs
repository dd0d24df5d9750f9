//! Snapshots between members: sent in parts over connections that break, and damaged on the way or on the disk.
//!
//! [`replication::snapshots`] decides where a transfer continues and what is installed. This file moves the bytes.

use std::convert::Infallible;
use std::sync::Arc;

use bytes::Bytes;
use replication::messages::{ConsensusInput, EntryId};
use replication::snapshots::{LoadError, SnapshotSource, TransferId, load};
use state::MemberId;
use state::engine::EngineView;
use state::testing::forgetful::{ForgetfulEngine, Values};

use super::report::{Fault, Rare};
use super::settings::CLUSTER;
use super::{Cluster, Event, Run};
use crate::checks::Violation;

/// Connections that a sender tries before it tells its consensus that the snapshot is lost.
const ATTEMPTS: u32 = 3;

/// A state that other members can have.
#[derive(Clone)]
pub(super) struct OutgoingSnapshot {
    pub(super) id: TransferId,
    pub(super) view: Arc<dyn EngineView>,
}

/// A snapshot on its way.
pub(super) struct Transfer {
    pub(super) from: Run,
    pub(super) to: MemberId,
    snapshot: OutgoingSnapshot,
    /// Raft's message, which follows the snapshot.
    message: Bytes,
    attempts: u32,
    connection: Option<Connection>,
}

struct Connection {
    offset: u64,
    /// The bytes from `offset` on.
    rest: Bytes,
}

impl std::fmt::Debug for Transfer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?} from {} to {}", self.snapshot.id, self.from.member, self.to)
    }
}

/// The file of a snapshot, or its beginning.
#[derive(Clone, Debug, Default)]
pub(super) struct SnapshotFile {
    bytes: Vec<u8>,
    /// A bit has changed.
    pub(super) is_damaged: bool,
}

impl SnapshotFile {
    pub(super) fn of(view: Arc<dyn EngineView>) -> SnapshotFile {
        SnapshotFile { bytes: read_from(view, 0), is_damaged: false }
    }

    /// The engine with its state; `None` if the product rejects the file.
    ///
    /// # Errors
    /// It takes a damaged file, or rejects a sound one.
    pub(super) fn load(
        &self,
        entry: EntryId,
        values: Values,
    ) -> Result<Option<ForgetfulEngine>, Violation> {
        let mut engine = ForgetfulEngine::new(values);
        let mut bytes = Some(Bytes::copy_from_slice(&self.bytes));
        let next = &mut || Ok::<_, Infallible>(bytes.take());
        match (load(CLUSTER, entry, next, &mut engine), self.is_damaged) {
            (Err(LoadError::Damaged(_)), true) => Ok(None),
            (Ok(()), true) => Err("a damaged snapshot is taken".to_owned()),
            (Err(error), _) => {
                Err(format!("a snapshot that nobody has damaged is rejected: {error}"))
            }
            (Ok(()), false) => {
                engine.flush();
                Ok(Some(engine))
            }
        }
    }

    /// Changes a bit among the last `count` bytes.
    fn damage(&mut self, count: usize, rng: &mut fastrand::Rng) {
        let at = self.bytes.len() - 1 - rng.usize(..count);
        self.bytes[at] ^= 1 << rng.u8(..8);
        self.is_damaged = true;
    }
}

fn read_from(view: Arc<dyn EngineView>, offset: u64) -> Vec<u8> {
    let mut source = SnapshotSource::new(view, CLUSTER, offset).expect("memory does not fail");
    let parts = std::iter::from_fn(|| source.next_part().expect("memory does not fail"));
    parts.collect::<Vec<Bytes>>().concat()
}

impl Cluster {
    /// Carries out [`ConsensusOutput::SendSnapshot`](replication::messages::ConsensusOutput::SendSnapshot).
    pub(super) fn send_snapshot(
        &mut self,
        from: Run,
        to: MemberId,
        entry: EntryId,
        message: Bytes,
    ) {
        let running = self.member(from.member).running.as_mut().expect("it has just run");
        match running.outgoing_snapshot.clone().filter(|snapshot| snapshot.id.entry == entry) {
            Some(snapshot) => {
                let transfer =
                    Transfer { from, to, snapshot, message, attempts: 0, connection: None };
                self.after(1, Event::Snapshot(Box::new(transfer)));
            }
            None => {
                let lost = ConsensusInput::SnapshotSent { to, is_complete: false };
                running.consensus_inbox.push_back(lost);
            }
        }
    }

    /// The next part of a snapshot arrives, or the connection breaks.
    pub(super) fn transfer(&mut self, mut transfer: Box<Transfer>) -> Result<(), Violation> {
        let (from, to, id) = (transfer.from, transfer.to, transfer.snapshot.id);
        if !self.is_current(from) {
            return Ok(());
        }
        let is_cut = self.network.is_cut(from.member, to)
            || !self.is_healed && self.rng.u32(..1000) < self.settings.network.lost;
        tracing::trace!(at_ms = self.now_ms, ?transfer, is_cut, "snapshot");
        let damages = self.happens(Fault::DamagedSnapshot, 10);
        // Without faults it must not take longer than the cluster has to recover.
        let part_bytes =
            if self.is_healed { usize::MAX } else { self.settings.snapshot_part_bytes };
        let receiver = self.members.get_mut(&to).and_then(|member| member.running.as_mut());
        let Some(reception) = receiver.filter(|_| !is_cut).map(|running| &mut running.reception)
        else {
            return self.try_again(transfer);
        };
        let Connection { offset, mut rest } = transfer.connection.take().unwrap_or_else(|| {
            let offset = reception.progress(id);
            if offset > 0 {
                self.report.rare.add(Rare::TransferResumed);
            }
            Connection {
                offset,
                rest: read_from(Arc::clone(&transfer.snapshot.view), offset).into(),
            }
        });
        let Ok(file) = reception.resume(id, offset) else { return self.try_again(transfer) };
        let mut file = file.unwrap_or_default();
        let part = rest.split_to(rest.len().min(part_bytes));
        file.bytes.extend_from_slice(&part);
        if damages && !part.is_empty() && !file.is_damaged {
            self.report.faults.add(Fault::DamagedSnapshot);
            file.damage(part.len(), &mut self.rng);
        }
        if rest.is_empty() {
            return self.finish_transfer(transfer, file);
        }
        let offset = file.bytes.len() as u64;
        reception.interrupt(id, offset, file);
        transfer.connection = Some(Connection { offset, rest });
        let delay = self.delay(20);
        self.after(delay, Event::Snapshot(transfer));
        Ok(())
    }

    fn finish_transfer(
        &mut self,
        transfer: Box<Transfer>,
        mut file: SnapshotFile,
    ) -> Result<(), Violation> {
        let (from, to, entry) = (transfer.from.member, transfer.to, transfer.snapshot.id.entry);
        // A server checks the bytes as they arrive.
        if file.load(entry, Values::Resident)?.is_none() {
            return self.try_again(transfer);
        }
        // The data must stay somewhere.
        let are_others_sound =
            self.members.values().all(|other| other.id == to || other.is_sound());
        if are_others_sound && self.happens(Fault::DamagedSnapshotFile, 2) {
            self.report.faults.add(Fault::DamagedSnapshotFile);
            file.damage(file.bytes.len(), &mut self.rng);
        }
        self.member(to).received.insert(entry.index, file);
        if !self.crashes_in_disk_call(to) {
            self.receive(from, to, &transfer.message)?;
        }
        self.consensus(from, ConsensusInput::SnapshotSent { to, is_complete: true })
    }

    fn try_again(&mut self, mut transfer: Box<Transfer>) -> Result<(), Violation> {
        (transfer.attempts, transfer.connection) = (transfer.attempts + 1, None);
        if transfer.attempts < ATTEMPTS {
            let delay = self.delay(100);
            self.after(delay, Event::Snapshot(transfer));
            return Ok(());
        }
        self.report.rare.add(Rare::SnapshotLost);
        let lost = ConsensusInput::SnapshotSent { to: transfer.to, is_complete: false };
        self.consensus(transfer.from.member, lost)
    }
}
