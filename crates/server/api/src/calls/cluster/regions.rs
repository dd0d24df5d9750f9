//! Where the members are, how far they lag, and the region in which the leader should be.

use std::time::Duration;

use futures_util::future::{BoxFuture, join};
use key_tools::reports;
use member::cluster::progress::Progress;
use member::cluster::reach::Reach;
use member::cluster::recovery::Survey as Responses;
use member::peer::timeout_advice;
use member::status::member_name;
use metastore_proto::metastore::v1 as own_pb;
use metastore_proto::metastore::v1::catch_up::Phase;
use metastore_proto::metastore::v1::region_member::Role;
use plans::survival;
use state::auth::ROOT;
use state::command::{Operation, Principal};
use state::members::Member;
use state::placement::Placement;
use state::view::Tables;
use state::{FormatLevel, MemberId};

use crate::access::permissions::{Maintenance, Survey};
use crate::{Caller, ClusterApi, EtcdError, KeyspaceApi, Reply, Result};

/// What the members have said.
pub struct MembersStatus {
    pub status: own_pb::RegionStatusResponse,
    pub setups: Vec<own_pb::MemberSetup>,
}

impl ClusterApi {
    /// Asks all members. It needs no quorum, so the list of members may be old.
    pub fn region_status<'a>(
        &'a self,
        keyspace: &'a KeyspaceApi,
        caller: &'a Caller,
        request: own_pb::RegionStatusRequest,
    ) -> BoxFuture<'a, Result<Reply<MembersStatus>>> {
        Box::pin(async move {
            let known_users = self.known_users().ok_or(EtcdError::NoLeader)?;
            let caller = keyspace.with_credentials(caller, request.credentials).await?;
            let permission = keyspace.authorize(&caller, Survey::RegionStatus).await?;
            let (responses, reach) =
                join(self.store.survey(&permission), self.store.reach(&permission)).await;
            if known_users.are_outdated(&responses) {
                return Err(EtcdError::NoLeader);
            }
            let tables = &self.store.published().tables;
            let mut status = own_pb::RegionStatusResponse {
                header: None,
                members: region_members(tables, &responses),
                leader: self.store.status().leader,
                preferred_region: tables.preferred_region.clone(),
                epoch: tables.recoveries.epoch(),
                survives: String::new(),
                warnings: warnings(tables, &responses, &self.config().region),
            };
            add_health(&mut status.members, &responses, &reach);
            status.survives = survival::sentence(&reports::cluster(&status));

            let setups = responses.values().filter_map(|it| it.setup.clone()).collect();
            Ok(self.default.reply(MembersStatus { status, setups }))
        })
    }

    /// Whether a member that is not ready may serve a caller who [reads its own copy](Caller::reads_own_copy) of a keyspace: it has
    /// restarted without a quorum, and has all the data and the users that it had before.
    pub async fn has_own_copy(&self, keyspace: &KeyspaceApi) -> bool {
        let status = self.store.status();
        let is_loaded = status.applied >= self.store.committed_at_start().0;
        let is_fit = is_loaded && status.leader == 0 && self.store.has_sound_data();
        let Some(known_users) = self.known_users().filter(|_| is_fit) else { return false };
        if keyspace.is_auth_enabled() {
            return true;
        }
        let permission = self.default.authorize_principal(Principal::Member, Survey::RegionStatus);
        let Ok(permission) = permission else { return false };
        let responses = self.store.survey(&permission).await;
        // An entry that it has not applied may have enabled authentication, which needs the user root.
        let has_root = keyspace.store.inspect(|it| it.tables.auth.user(ROOT).is_some());
        let has_all = responses.values().all(|it| it.position.last <= status.applied);
        (has_all || !has_root) && !known_users.are_outdated(&responses)
    }

    /// Sets the region to which the leadership returns; none if the name is empty.
    pub async fn region_prefer(
        &self,
        keyspace: &KeyspaceApi,
        caller: &Caller,
        request: own_pb::RegionPreferRequest,
    ) -> Result<Reply<()>> {
        let _ = keyspace.authorize(caller, Maintenance::REGIONS).await?;
        self.store.read_barrier().await?;
        self.require_level(FormatLevel::REGIONS).await?;
        let region = request.region;
        let has_member =
            self.store.published().tables.members.iter().any(|member| member.region == region);
        if !has_member && !region.is_empty() {
            return Err(EtcdError::RegionNotFound);
        }
        let placement = Operation::Placement(Placement { member: None, region });
        Ok(Reply { header: keyspace.propose(caller, placement, 0).await?.header, outcome: () })
    }

    /// Fails unless `level` is active, which is that of regions or of repairs.
    pub(crate) async fn require_level(&self, level: FormatLevel) -> Result<()> {
        let is_active =
            || self.store.inspect_cluster(|cluster| cluster.tables.format_level) >= level;
        if !is_active() {
            // Another member may have raised it a moment ago.
            self.store.read_barrier().await?;
        }
        match is_active() {
            true => Ok(()),
            false if level == FormatLevel::REPAIR => Err(EtcdError::RepairsInactive),
            false => Err(EtcdError::RegionsInactive),
        }
    }
}

pub(crate) fn region_members(tables: &Tables, responses: &Responses) -> Vec<own_pb::RegionMember> {
    let positions = responses.values().map(|progress| &progress.position);
    let leader = positions.filter(|it| !it.alive.is_empty()).max_by_key(|it| it.term);
    let region_member = |member: &Member| own_pb::RegionMember {
        id: member.id,
        name: member.name.clone(),
        peer_urls: member.peer_urls.clone(),
        region: member.region.clone(),
        role: i32::from(match (member.is_standby, member.is_learner) {
            (true, _) => Role::Standby,
            (false, true) => Role::Learner,
            (false, false) => Role::Voter,
        }),
        client_urls: member.client_urls.clone(),
        progress: responses.get(&member.member_id()).map(|own| progress(own, responses)),
        is_alive: leader.map(|leader| leader.alive.contains_key(&member.id)),
    };
    tables.members.iter().map(region_member).collect()
}

/// A member that has not said whom it reaches counts as reaching nobody.
fn add_health(members: &mut [own_pb::RegionMember], responses: &Responses, reach: &Reach) {
    for member in members {
        let id = MemberId(member.id);
        let Some((progress, own)) = member.progress.as_mut().zip(responses.get(&id)) else {
            continue;
        };

        progress.health = own.position.can_store.map(|can_store| own_pb::MemberHealth {
            reached: reach.get(&id).cloned().unwrap_or_default(),
            can_store,
            failed_tls_flags: own.setup.iter().flat_map(|it| it.failed_tls_flags.clone()).collect(),
        });
    }
}

fn progress(own: &Progress, responses: &Responses) -> own_pb::MemberProgress {
    let newest = responses.values().max_by_key(|other| other.applied).unwrap_or(own);
    // Without a leader, nobody here knows what has been written elsewhere.
    let behind_newest_ms =
        newest.position.hears_leader.then(|| match own.applied == newest.applied {
            true => {
                newest.data_age_ms.filter(|_| !has_voter_at(newest.applied, responses)).unwrap_or(0)
            }
            false => newest.now_ms.saturating_sub(own.applied_ms),
        });
    own_pb::MemberProgress {
        revision: own.revision,
        catch_up: catch_up(own, responses),
        upkeep: own.upkeep.clone(),
        health: None,
        repair_wait: own.repair_wait.clone().unwrap_or_default(),
        lag_revisions: newest.revision_sum.saturating_sub(own.revision_sum).max(0),
        lag_ms: behind_newest_ms.into_iter().chain(own.data_age_ms).min(),
        leaderless_ms: own.position.leaderless_ms,
        last_index: own.position.last,
        last_term: own.position.last_term().0,
        round_trips_us: own.round_trips_us.clone().into_iter().collect(),
    }
}

fn catch_up(own: &Progress, responses: &Responses) -> Option<own_pb::CatchUp> {
    let committed = responses.values().map(|other| other.position.committed).max()?;
    let entries_behind = committed.saturating_sub(own.applied);
    // The member itself notices the end a moment later.
    let gets_entries = entries_behind > 0 && own.position.hears_leader;
    let catch_up = own.catch_up.filter(|it| it.phase() != Phase::Log || gets_entries)?;
    Some(own_pb::CatchUp { entries_behind, ..catch_up })
}

fn has_voter_at(applied: u64, responses: &Responses) -> bool {
    responses
        .values()
        .any(|it| it.applied == applied && it.position.voters.contains(&it.position.member))
}

/// `own_region` is the flag of this member.
fn warnings(tables: &Tables, responses: &Responses, own_region: &str) -> Vec<String> {
    let name = |id: u64| member_name(tables, MemberId(id));
    let waits = responses
        .iter()
        .filter_map(|(id, it)| Some(format!("{} {}.", name(id.0), it.repair_wait.as_ref()?)));
    let mut warnings: Vec<String> = waits.collect();
    // The advice for the longest round trip covers the others.
    let links = responses.iter().flat_map(|(from, progress)| {
        let election = Duration::from_millis(progress.election_ms);
        progress
            .round_trips_us
            .iter()
            .map(move |(to, us)| (Duration::from_micros(*us), from.0, *to, election))
    });
    let advised = links.filter_map(|(time, from, to, election)| {
        Some((time, from, to, timeout_advice(election, time)?))
    });
    if let Some((_, from, to, advice)) = advised.max() {
        warnings.push(format!("Between {} and {}, {advice}.", name(from), name(to)));
    }
    let has_regions = tables.members.iter().any(|member| !member.region.is_empty());
    let unplaced = tables
        .members
        .iter()
        .filter(|member| has_regions && member.has_started() && member.region.is_empty());
    warnings.extend(unplaced.map(|member| format!("{} has no --region.", member.name)));
    let preferred = &tables.preferred_region;
    if !preferred.is_empty()
        && !tables.members.iter().any(|member| !member.is_learner && member.region == *preferred)
    {
        warnings.push(format!("The preferred region {preferred} has no voter."));
    }
    if !own_region.is_empty() && tables.format_level < FormatLevel::REGIONS {
        warnings.push("--region has no effect before all members respond.".to_owned());
    }
    warnings
}
