//! What a running member does about its own place: it asks for its vote, finds out why it has no leader, and stays unready while
//! another cluster expects its process.

use anyhow::{Result, ensure};
use config::Config;
use futures_util::future::{BoxFuture, join_all};
use peer_dial::Dialer;
use replication::messages::Fatal;
use replication::places::{Question, find_loss, is_survivor, is_wanted_elsewhere, proves_removal};
use replication::wal::LogEnd;
use start_plan::{Ask, Purpose};
use state::Term;
use state::members::MemberChange;
use tokio::time::{sleep, timeout};

use super::ask::{Asker, texts};
use super::progress::progress_of;
use super::quorum;
use crate::error::CoreError;
use crate::handle::MemberHandle;

use crate::requests::messages::CoreInput;

/// Election timeouts after which a member stops expecting the election of an ordinary restart.
const SURVIVOR_TIMEOUTS: u32 = 5;

/// Promotes a member that has filled a place, with the checks of `member promote`. Returns at once for any other member.
pub(crate) async fn take_vote(handle: &MemberHandle) -> Result<()> {
    let change = MemberChange::Promote(handle.member_id());
    let (pause, patience) = (handle.config().raft.heartbeat, 2 * handle.config().raft.election);
    let lacks_vote = || handle.own_row().is_some_and(|own| own.is_place);
    while lacks_vote() {
        ensure!(!handle.has_stopped(), "the member stopped while it started");
        if quorum::check_change(handle, &change).await.is_ok() {
            // An election can hide the outcome, so only the row counts.
            let _ = timeout(patience, handle.change_member(change.clone())).await;
        }
        if lacks_vote() {
            sleep(pause).await;
        }
    }
    Ok(())
}

/// Waits while a listed member of another cluster has a place for this process. Otherwise the volumes that a restore has left over
/// would serve their old cluster alongside the new one.
///
/// # Errors
/// The member has stopped, or the files of TLS cannot be read.
pub fn until_undisputed<'a>(
    handle: &'a MemberHandle,
    config: &'a Config,
) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        if !config.waits_for_place() {
            return Ok(());
        }
        let (dialer, urls) =
            (Dialer::new(config)?, texts(&config.initial_cluster.urls_of_others()));
        let asker = Asker::new(config, &dialer);
        let mut waits = Vec::new();
        for url in &urls {
            waits.push(until_undisputed_by(handle, &asker, url));
        }
        join_all(waits).await.into_iter().collect()
    })
}

/// A silent member raises no objection, and withdraws none.
async fn until_undisputed_by(handle: &MemberHandle, asker: &Asker<'_>, url: &String) -> Result<()> {
    let (cluster, election) = (handle.own_report().cluster, handle.config().raft.election);
    let peer_urls: Vec<String> =
        handle.own_row().iter().flat_map(|own| own.peer_urls.clone()).collect();
    let mut has_objected = false;
    loop {
        let round = asker.ask(&Ask::new(Purpose::Dispute, [url])).await;
        let objects = round
            .members()
            .next()
            .map_or(has_objected, |it| is_wanted_elsewhere(cluster, &peer_urls, &it.report));
        if !objects {
            return Ok(());
        }
        if !has_objected {
            tracing::error!(
                "this member does not serve, because {url} runs another cluster, which has a place for this process. To join that \
                 cluster, check that it has a leader with the data. Then stop this process, move its data directory away or \
                 delete its volume, and start it again. To keep this data instead, stop that cluster, and restart this process"
            );
        }
        has_objected = true;
        sleep(election).await;
        ensure!(!handle.has_stopped(), "the member stopped while it started");
    }
}

/// Ends a member that has missed its removal, or a recovery without it. Its consensus believes only the members that it knows, and
/// with an empty log it knows none.
pub fn watch_for_removal(handle: MemberHandle) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let config = Config::clone(&handle.config());
        let (cluster, urls) =
            (handle.own_report().cluster, texts(&config.initial_cluster.urls_of_others()));
        let question = Question { member: handle.member_id(), committed: LogEnd::EMPTY };
        while config.waits_for_place() {
            sleep(config.raft.election).await;
            if handle.status().leader != 0 {
                continue;
            }
            let Ok(dialer) = Dialer::new(&config) else { continue };
            let responses = Asker::new(&config, &dialer)
                .ask(&Ask { question, ..Ask::new(Purpose::Place, &urls) })
                .await
                .responses;
            let Ok(own) = progress_of(&handle, question.member).await else { continue };
            let term = Term(own.position.term);
            let end = match find_loss(cluster, question.member, term, &responses) {
                Some(proof) => CoreInput::Failed(CoreError::Fatal(Fatal::Superseded(proof))),
                None if proves_removal(cluster, &responses) => CoreInput::Removed,
                None => continue,
            };
            // The core thread may have ended.
            let _ = handle.send(end);
            return;
        }
    })
}

/// Returns when a voter that has served before finds no leader. Its data may be all that is left.
pub(crate) async fn until_survivor(handle: &MemberHandle) {
    let mut lonely_timeouts = 0;
    while lonely_timeouts < SURVIVOR_TIMEOUTS {
        sleep(handle.config().raft.election).await;
        let own = progress_of(handle, handle.member_id()).await;
        let is_lonely = own.is_ok_and(|own| is_survivor(&own.position))
            && handle.own_row().is_some_and(|own| own.has_started())
            && handle.status().cluster_version.is_some();
        lonely_timeouts = if is_lonely { lonely_timeouts + 1 } else { 0 };
    }
    tracing::warn!(
        "no leader: this member serves only serializable reads until the others return, or `metastorectl recover` runs"
    );
}
