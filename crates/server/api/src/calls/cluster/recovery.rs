//! The call `Recover`: plans a new quorum of the members that respond, and carries out a plan that the operator has confirmed.
//!
//! The member keeps nothing between the two calls. It plans again, and compares the result with the confirmation.

use std::time::Instant;

use bytes::Bytes;
use member::cluster::progress::Progress;
use member::cluster::recovery::Survey as Responses;
use member::peer::OlderPeer;
use metastore_proto::metastore::v1 as own_pb;
use prost::Message as _;
use replication::recovery::{Failed, NotRecoverable, Position, plan, starts_over};
use state::outcome::{AlarmMember, AlarmType};
use state::recovery::Recovery;
use state::{FormatLevel, MemberId};
use tonic::Status;

use super::regions::region_members;
use crate::access::permissions::Survey;
use crate::{Caller, ClusterApi, EtcdError, KeyspaceApi, Reply};

/// The revisions that each keyspace skips, as etcd's manual advises for a restore: 11 days of 1,000 writes a second on the old side.
const BUMP_DEFAULT: i64 = 1_000_000_000;
/// Revisions must stay below 2^53 after some recoveries, for clients that read them as floating-point numbers.
const BUMP_MAX: i64 = 1_000_000_000_000_000;

#[derive(Debug, thiserror::Error)]
pub enum RecoverError {
    #[error("{}", .0.text())]
    Etcd(EtcdError),
    #[error(
        "without users, it must be asked for on the machine of a member, or at a peer port with a peer certificate"
    )]
    NotTrusted,
    #[error("{}", member::startup::USE_OTHER_MEMBER)]
    UsersUnknown,
    #[error("the revisions to skip must be between 1 and {BUMP_MAX}")]
    Bump,
    #[error("{why}{}", earlier_recovery(*.epoch))]
    NotRecoverable { why: NotRecoverable, epoch: u64 },
    #[error("the members or their logs have changed since the plan: run the command again")]
    PlanChanged,
    #[error(transparent)]
    OlderPeer(OlderPeer),
    #[error(transparent)]
    Failed(#[from] Failed),
}

/// For an operator who repeats a command that was interrupted.
fn earlier_recovery(epoch: u64) -> String {
    match epoch {
        0 => String::new(),
        _ => format!(" (an earlier recovery has begun epoch {epoch})"),
    }
}

impl From<EtcdError> for RecoverError {
    fn from(error: EtcdError) -> RecoverError {
        RecoverError::Etcd(error)
    }
}

impl From<RecoverError> for Status {
    fn from(error: RecoverError) -> Status {
        let text = format!("etcdserver: no recovery: {error}");
        match error {
            RecoverError::Etcd(error) => error.into(),
            RecoverError::NotTrusted => Status::permission_denied(text),
            RecoverError::Bump => Status::invalid_argument(text),
            RecoverError::Failed(failed) if failed.may_have_begun() => {
                Status::failed_precondition(format!("etcdserver: unfinished recovery: {error}"))
            }
            _ => Status::failed_precondition(text),
        }
    }
}

impl ClusterApi {
    pub async fn recover(
        &self,
        keyspace: &KeyspaceApi,
        caller: &Caller,
        request: own_pb::RecoverRequest,
    ) -> Result<Reply<own_pb::RecoverResponse>, RecoverError> {
        let own_pb::RecoverRequest {
            credentials,
            confirmation,
            bump_revision,
            keep_leases,
            is_probe,
        } = request;
        if is_probe {
            // A leader must be able to veto even if it does not accept the caller.
            let own = self.store.contact().await?;
            let (has_leader, can_vote) = (own.hears_leader, own.can_vote);
            return Ok(self.default.reply(own_pb::RecoverResponse {
                has_leader,
                can_vote,
                ..Default::default()
            }));
        }
        let known_users = self.known_users().ok_or(RecoverError::UsersUnknown)?;
        let caller = keyspace.with_credentials(caller, credentials).await?;
        let connection = &caller.connection;
        let is_trusted = keyspace.is_secured()
            || connection.has_peer_certificate
            || connection.remote_address.is_local();
        let is_confirmed = !confirmation.is_empty();
        let permission =
            keyspace.authorize(&caller, Survey::Recover { is_trusted, is_confirmed }).await;
        let permission = permission
            .map_err(|error| if is_trusted { error.into() } else { RecoverError::NotTrusted })?;
        let bump = if bump_revision == 0 { BUMP_DEFAULT } else { bump_revision };
        if !(1..=BUMP_MAX).contains(&bump) {
            return Err(RecoverError::Bump);
        }
        let surveyed = Instant::now();
        let responses = self.store.survey(&permission).await;
        if known_users.are_outdated(&responses) {
            return Err(RecoverError::UsersUnknown);
        }

        // It would count as lost, although it may be a part of a quorum.
        if let Some(older) = self.store.older_peer() {
            return Err(RecoverError::OlderPeer(older));
        }

        // Wrong data must not become that of the cluster.
        let positions = responses.values().map(|it| Position {
            is_leaving: it.position.is_leaving || it.is_corrupt,
            ..it.position.clone()
        });
        let confirmed = responses.values().filter(|it| it.position.fork.is_none());
        let epoch = confirmed.map(|it| it.position.epoch).max().unwrap_or(0);
        let positions: Vec<_> = positions.collect();
        let planned = plan(&positions);
        let planned = planned.map_err(|why| RecoverError::NotRecoverable { why, epoch })?;
        let recovery =
            Recovery { bump, ends_leases: planned.ends_leases && !keep_leases, ..planned };
        let response = own_pb::RecoverResponse {
            is_done: is_confirmed,
            warnings: self.warnings(&recovery, &responses, keep_leases),
            ..self.describe_plan(&recovery, &responses)
        };
        if is_confirmed {
            if confirmation != response.confirmation {
                return Err(RecoverError::PlanChanged);
            }
            self.store.recover(&permission, &recovery, surveyed).await?;
        }
        Ok(self.default.reply(response))
    }

    fn describe_plan(&self, recovery: &Recovery, responses: &Responses) -> own_pb::RecoverResponse {
        let tables = &self.store.published().tables;
        let source = &responses[&MemberId(recovery.source)].position;
        let confirmation = [
            &recovery.encode_to_vec()[..],
            &source.last.to_be_bytes(),
            &source.last_term().0.to_be_bytes(),
        ];
        own_pb::RecoverResponse {
            header: None,
            members: region_members(tables, responses),
            source: recovery.source,
            survivors: recovery.survivors.keys().copied().collect(),
            epoch: recovery.epoch,
            bump_revision: recovery.bump,
            confirmation: Bytes::from(confirmation.concat()),
            ends_leases: recovery.ends_leases,
            ..own_pb::RecoverResponse::default()
        }
    }

    fn warnings(
        &self,
        recovery: &Recovery,
        responses: &Responses,
        keep_leases: bool,
    ) -> Vec<String> {
        let tables = &self.store.published().tables;
        let mut warnings = Vec::new();
        if tables.format_level < FormatLevel::REGIONS {
            let level = FormatLevel::REGIONS;
            warnings.push(format!("This activates format level {level}."));
        }
        if !keep_leases && !recovery.ends_leases {
            let level = FormatLevel::REPAIR;
            warnings.push(format!(
                "Leases can still be renewed, because format level {level} is not active. Restart the clients that hold locks."
            ));
        }
        let encrypted = &responses[&MemberId(recovery.source)].position.encrypted;
        for (member, Progress { position, .. }) in responses {
            let is_survivor = recovery.survivors.contains_key(&member.0);
            if starts_over(position, recovery) {
                warnings.push(format!("The log of {member} is damaged, or not proved to be of this history. It sets its files aside."));
            }
            let is_plain = position.directory.is_some_and(|it| !it.is_encrypted);
            if !is_survivor && is_plain && encrypted.contains(&member.0) {
                warnings.push(format!("The data of {member} was encrypted, and its new directory is not, so it is removed."));
            }
        }
        let stays =
            |it: &AlarmMember| it.alarm != AlarmType::FOLLOWING && !recovery.ends_alarm(*it);
        warnings.extend(tables.alarms.iter().filter(stays).map(|AlarmMember { member, .. }| {
            format!("An alarm of {member} stays, and may block writes: see `metastorectl alarm list` and `alarm disarm`.")
        }));
        warnings
    }

    /// For the calls that a member serves before it has caught up. `None` if it has no data, and would permit everything.
    pub(super) fn known_users(&self) -> Option<KnownUsers> {
        let tables = &self.store.published().tables;
        tables.members.iter().next().map(|_| KnownUsers { is_auth_enabled: tables.auth.is_enabled })
    }
}

/// What this member has known when it authorized a survey.
pub(super) struct KnownUsers {
    is_auth_enabled: bool,
}

impl KnownUsers {
    /// Whether that was from before authentication was enabled: the member has an old copy, or has caught up only in part.
    pub(super) fn are_outdated(&self, responses: &Responses) -> bool {
        let newest = responses.values().max_by_key(|it| it.applied);
        !self.is_auth_enabled && newest.is_some_and(|it| it.is_auth_enabled)
    }
}

#[tokio::test]
async fn without_users_only_this_machine_and_peers_may_recover() {
    use std::sync::Arc;

    use crate::caller::{Connection, RemoteAddress};

    let member = member::testing::TestMember::start().await;
    let cluster = ClusterApi::new(member.handle.clone(), None).expect("threads");
    let tcp = |address: &str| RemoteAddress::Tcp(address.parse().expect("an address"));
    for (address, is_peer, is_trusted) in [
        (tcp("192.0.2.1:1"), false, false),
        (tcp("192.0.2.1:1"), true, true),
        (tcp("127.0.0.1:1"), false, true),
        (tcp("[::ffff:127.0.0.1]:1"), false, true),
        (RemoteAddress::Local, false, true),
    ] {
        // The certificate of a client proves nothing.
        let connection = Connection::new(address, Some("root".to_owned()), Default::default())
            .with_peer_certificate(is_peer);
        let caller = Caller::new(Arc::new(connection), &http::HeaderMap::new());
        let request = own_pb::RecoverRequest { bump_revision: -1, ..Default::default() };
        let error = cluster
            .recover(cluster.default_keyspace(), &caller, request)
            .await
            .expect_err("a wrong bump");
        assert!(
            matches!(
                (&error, is_trusted),
                (RecoverError::Bump, true) | (RecoverError::NotTrusted, false)
            ),
            "{address}: {error}"
        );
    }
}
