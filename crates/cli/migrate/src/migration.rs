//! A running migration: it follows the source, and cuts over.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use conventions::signals;
use ctl_core::failure::Failure;
use metastore_client::{Client, Event, Get, KeyRange};
use metastore_proto::etcdserverpb::AlarmType;
use metastore_proto::etcdserverpb::alarm_request::AlarmAction;
use serde_json::json;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at, sleep};

use super::alarm::{has_alarm, set_alarm};
use super::changes::{Changes, WatchEnd};
use super::comparison::{
    Keys, check_origin, compact, compact_and_compare, compact_like_source, compare_contents,
    is_compacted,
};
use super::ends::{check_no_other_keyspaces, cluster_id, is_current_metastore};
use super::gap::Gap;
use super::handover::{STOP_THE_SOURCE, keep_leases, stop_renewals};
use super::lockout::check_clients_are_served;
use super::report::Report;
use super::snapshot::{History, Snapshot};
use super::target::{Target, is_limit};
use super::user_copy::UserCopy;
use super::{newest_revision, not_a_copy};

/// The interval in which the lag is printed.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

const REPLACED: &str = "the source was restored or replaced during the migration";

/// The hashes are compared after this many reports. To compute one, a member reads all its data.
const REPORTS_PER_COMPARISON: u32 = 60;

/// With fewer revisions to copy, the source is told to refuse writes.
const CUTOVER_LAG_MAX: i64 = 1000;

/// How long a cluster may be unavailable while it is followed, as for a restart or a defragmentation.
const FOLLOWING_OUTAGE_MAX: Duration = Duration::from_secs(600);
/// The same during a cut-over, when clients wait: enough for an election.
const CUTOVER_OUTAGE_MAX: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Substitutes for compacted changes that are in memory at the same time.
const SUBSTITUTES_AT_ONCE: usize = 1000;

pub(super) struct Migration {
    source: Client,
    /// The cluster id of the source at the start.
    source_id: u64,
    target: Target,
    users: UserCopy,
    changes: Changes,
    /// A failure has interrupted a copy: events are missing from `changes`, and the revision of the target is uncertain.
    is_interrupted: bool,
    /// The first of the failures since the last success.
    failing_since: Option<Instant>,
    snapshot_dir: PathBuf,
    report: Report,
    /// The lag is the result of the command, and not a note on its way to a cut-over.
    is_lag_result: bool,
    report_timer: Interval,
    reports_count: u32,
}

impl Migration {
    /// Checks that the target is a copy of the source, as far as that is possible. `changes` may begin at any revision.
    pub(super) async fn start(
        source: Client,
        target: Target,
        mut changes: Changes,
        snapshot_dir: PathBuf,
        report: Report,
    ) -> Result<Migration, Failure> {
        let copied = target.revision();
        changes.include(&source, copied).await?;
        let keys = compact_and_compare(&source, target.client(), copied).await?;
        // Without a hash, nothing would show the writes of its own clients, and substitutes would overwrite them.
        if matches!(keys, Keys::SourceCompacted)
            && !target.is_following()
            && is_current_metastore(target.client()).await?
        {
            return Err(not_a_copy(format!(
                "the new cluster takes writes, and revision {copied} is compacted"
            )));
        }
        if !matches!(keys, Keys::Equal { .. })
            && !check_origin(&source, target.client(), copied).await?
            && !target.is_following()
            && target.client().get(Get::range(KeyRange::all()).count_only()).await?.count > 0
        {
            let message =
                "the new cluster has no key in common with the source, and no hash to compare";
            let advice =
                "Check --to, or restore the new cluster from a new snapshot of the source.";
            return Err(Failure::error(message).advise(advice));
        }
        let may_be_open =
            !target.is_following() && has_alarm(&source, AlarmType::Corrupt.into()).await?;
        let mut report_timer = interval_at(Instant::now() + REPORT_INTERVAL, REPORT_INTERVAL);
        report_timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Ok(Migration {
            source_id: cluster_id(&source).await?,
            source,
            target,
            users: UserCopy::new(&snapshot_dir, may_be_open, report),
            changes,
            is_interrupted: false,
            failing_since: None,
            snapshot_dir,
            report,
            is_lag_result: false,
            report_timer,
            reports_count: 0,
        })
    }

    pub(super) async fn copy_users(&mut self) -> Result<(), Failure> {
        self.users.complete(&self.source, &self.target).await
    }

    /// Goes on with another login.
    pub(super) async fn reconnect(&mut self, target: Client) -> Result<(), Failure> {
        self.target = Target::open(target).await?;
        Ok(())
    }

    /// Copies each revision, until a failure that lasts.
    pub(super) async fn follow(&mut self) -> Result<(), Failure> {
        self.is_lag_result = true;
        loop {
            let result = self.step().await;
            self.tolerate(result, FOLLOWING_OUTAGE_MAX).await?;
        }
    }

    /// Moves the writes to the target. Unless `keeps_leases` is false, it returns when no client can renew a lease in the source.
    pub(super) async fn cut_over(&mut self, keeps_leases: Option<bool>) -> Result<(), Failure> {
        loop {
            let result = self.approach().await;
            if self.tolerate(result, CUTOVER_OUTAGE_MAX).await? == Some(true) {
                break;
            }
        }
        let hash = self.stop_writes_and_copy().await?;
        let has_leases = self.target.has_leases();
        let open = async {
            let renews =
                has_leases && (keeps_leases == Some(true) || !stop_renewals(&self.source).await?);
            // In this order: the root of `default` may change the roles of a keyspace only while that follows.
            self.users.finish(&self.target).await?;
            self.target.take_writes().await?;
            Ok::<_, Failure>(renews)
        };
        let renews = open.await.map_err(|failure| failure.advise("Run the command again."))?;
        let (report, revision) = (self.report, self.target.revision());
        let proof = hash.map_or("the same keys".to_owned(), |hash| format!("the hash {hash}"));
        report.result(
            format_args!("cut over at revision {revision}: both have {proof}"),
            &json!({"cut_over": true, "revision": revision, "hash": hash, "source_renews_leases": renews}),
        )?;
        report.note("the source refuses writes until `alarm disarm`")?;
        match keeps_leases {
            _ if !renews => Ok(()),
            Some(false) => report.note(STOP_THE_SOURCE),
            _ => report.note(keep_leases(&self.source, self.target.client(), report).await?),
        }
    }

    /// Returns whether the rest can be copied quickly: few revisions, and no snapshot. If not, it takes a step.
    async fn approach(&mut self) -> Result<bool, Failure> {
        let copied = self.target.revision();
        if newest_revision(&self.source).await? - copied <= CUTOVER_LAG_MAX
            && !is_compacted(&self.source, copied + 1).await?
        {
            // One may have been created since the command has begun.
            check_no_other_keyspaces(&self.source).await?;
            check_clients_are_served(&self.source, self.target.client()).await?;
            return Ok(true);
        }
        self.step().await.map(|()| false)
    }

    /// Returns the hash of both clusters, or `None` if their keys were compared. After a failure, the source takes writes again if that
    /// is safe.
    async fn stop_writes_and_copy(&mut self) -> Result<Option<u32>, Failure> {
        let alarm = AlarmType::Corrupt.into();
        let was_stopped = has_alarm(&self.source, alarm).await?;
        // The only state in which every version of etcd refuses all changes, also the end of a lease.
        let stopped = set_alarm(&self.source, AlarmAction::Activate, alarm).await;
        let advice = "The source may refuse writes: see `alarm list`, and run the command again.";
        stopped.map_err(|error| Failure::from(error).advise(advice))?;
        let copy = async {
            loop {
                let result = self.copy_the_rest().await;
                if let Some(proof) = self.tolerate(result, CUTOVER_OUTAGE_MAX).await? {
                    return Ok(proof);
                }
            }
        };
        let failure = tokio::select! {
            copied = copy => match copied {
                Ok(proof) => return Ok(proof),
                Err(failure) => failure,
            },
            _ = signals::ctrl_c() => Failure::error("interrupted"),
        };
        // An earlier run may have opened the target. Then both would take writes.
        let is_cleared =
            !was_stopped && set_alarm(&self.source, AlarmAction::Deactivate, alarm).await.is_ok();
        let source = match is_cleared {
            true => "the source takes writes again",
            false => "the source refuses writes until `alarm disarm`",
        };
        Err(failure.map_message(|message| format!("{message}; {source}")))
    }

    async fn copy_the_rest(&mut self) -> Result<Option<u32>, Failure> {
        self.resume().await?;
        let last = newest_revision(&self.source).await?;
        while self.target.revision() < last {
            let events = self.changes.next().await;
            self.copy(events).await?;
        }
        let proof = match compact_and_compare(&self.source, self.target.client(), last).await? {
            Keys::Equal { hash } => Some(hash),
            Keys::TargetCompacted => {
                compare_contents(&self.source, self.target.client(), last).await?;
                None
            }
            Keys::SourceCompacted | Keys::NeedCompaction { .. } => {
                let failure = Failure::error("the source was changed during the cut-over");
                return Err(
                    failure.advise("Let nobody disarm its alarm, and run the command again.")
                );
            }
        };
        // After the compaction, which makes space in a quota.
        self.target.match_leases(&self.source).await?;
        // Last, because the alarm does not stop changes of users.
        self.copy_users().await?;
        // They may have disabled authentication.
        check_clients_are_served(&self.source, self.target.client()).await?;
        Ok(proof)
    }

    /// Copies the next changes, or reports.
    async fn step(&mut self) -> Result<(), Failure> {
        self.resume().await?;
        tokio::select! {
            events = self.changes.next() => self.copy(events).await,
            _ = self.report_timer.tick() => self.report_lag().await,
        }
    }

    /// `None` after a failure that may pass, unless failures have lasted for `outage_max`.
    async fn tolerate<T>(
        &mut self,
        result: Result<T, Failure>,
        outage_max: Duration,
    ) -> Result<Option<T>, Failure> {
        let failure = match result {
            Ok(value) => {
                self.failing_since = None;
                return Ok(Some(value));
            }
            Err(failure) => failure,
        };
        let outage = self.failing_since.get_or_insert_with(Instant::now).elapsed();
        if !failure.is_temporary() || outage >= outage_max {
            return Err(failure);
        }
        self.report
            .note(format_args!("trying again: {}", failure.cause().unwrap_or(failure.message())))?;
        sleep(RETRY_PAUSE).await;
        Ok(None)
    }

    async fn resume(&mut self) -> Result<(), Failure> {
        if self.is_interrupted {
            self.check_source().await?;
            self.target.read_revision().await?;
            self.changes = Changes::after(&self.source, self.target.revision()).await?;
            self.is_interrupted = false;
        }
        Ok(())
    }

    async fn copy(&mut self, events: Result<Vec<Event>, WatchEnd>) -> Result<(), Failure> {
        self.is_interrupted = true;
        match events {
            Err(end) if end.is_gap => self.fill_gap(end.is_unwatched).await?,
            events => {
                let events = events?;

                // A watcher resumes by itself, with whatever has taken the place of the source.
                self.check_source_id().await?;
                self.target.replay(&self.source, &events).await?;
            }
        }
        self.is_interrupted = false;
        Ok(())
    }

    /// Brings the target to the revision of a new snapshot.
    async fn fill_gap(&mut self, is_unwatched: bool) -> Result<(), Failure> {
        let copied = self.target.revision();
        let why = match is_unwatched {
            true => "the source has reached its --max-watches".to_owned(),
            false => format!("the source has compacted revision {copied}"),
        };
        self.report.note(format_args!("{why}: reading a snapshot"))?;
        self.changes = Changes::from_now(&self.source).await?;
        let snapshot = Snapshot::download(&self.source, &self.snapshot_dir).await?;
        self.check_source().await?;
        let History { compacted, survivors, later } = snapshot.history_after(copied).await?;
        if compacted > copied {
            let present = self.target.keys(KeyRange::all()).await?;
            let present: BTreeMap<_, _> =
                present.into_iter().map(|kv| (kv.key.clone(), kv)).collect();
            let mut gap = Gap::new(copied, present, compacted, survivors)?;
            while self.target.revision() < compacted {
                let substitutes: Vec<_> = gap.by_ref().take(SUBSTITUTES_AT_ONCE).collect();
                self.target.apply(&self.source, &substitutes).await?;
            }
            compact(self.target.client(), compacted).await?;
        }
        self.target.apply(&self.source, &later).await?;
        self.changes.include(&self.source, self.target.revision()).await
    }

    /// Returns the revision of the source. Fails if other data has taken its place, whose revisions do not continue the copy.
    async fn check_source(&self) -> Result<i64, Failure> {
        let newest = newest_revision(&self.source).await?;
        self.check_source_id().await?;
        if newest < self.target.revision() {
            return Err(not_a_copy(REPLACED));
        }
        Ok(newest)
    }

    async fn check_source_id(&self) -> Result<(), Failure> {
        match cluster_id(&self.source).await? == self.source_id {
            true => Ok(()),
            false => Err(not_a_copy(REPLACED)),
        }
    }

    async fn report_lag(&mut self) -> Result<(), Failure> {
        let (newest, copied) = (self.check_source().await?, self.target.revision());
        self.users.follow(&self.source, &self.target).await?;
        let behind = newest - copied;
        let line = format!("revision {copied} of {newest}, {behind} behind");
        match self.is_lag_result {
            true => self.report.result(
                line,
                &json!({"revision": copied, "source_revision": newest, "behind": behind}),
            )?,
            false => self.report.note(line)?,
        }
        self.reports_count += 1;
        if self.reports_count.is_multiple_of(REPORTS_PER_COMPARISON) {
            compact_like_source(&self.source, self.target.client(), copied).await?;
            match self.target.match_leases(&self.source).await {
                // The leases of an earlier revision still have keys.
                Err(failure) if is_limit(&failure) => self.target.make_space(&self.source).await?,
                matched => matched?,
            }
        }
        Ok(())
    }
}
