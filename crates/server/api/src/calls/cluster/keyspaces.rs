//! Creates, shows, changes, restores and deletes keyspaces. Only root of `default` may.

use std::collections::BTreeSet;
use std::sync::Arc;

use member::handle::LEADER_POLL;
use metastore_proto::metastore::v1 as own_pb;
use prost::Message as _;
use state::catalog::{DEFAULT_NAME, Definition};
use state::command::keyspace::{
    BeginRestore, Configure, FinishRestore, KeyspaceOperation, RestorePart,
};
use state::outcome::Outcome;
use state::terms::TermId;
use state::view::Published;
use state::{FormatLevel, KeyspaceId};
use storage::etcd::add_to_restore;
use tokio::time::{sleep, timeout};
use tonic::Status;

use crate::access::permissions::Maintenance;
use crate::caller::WayIn;
use crate::tenancy::keyspace_settings::{self, PortCheck};
use crate::tenancy::routing::tenant_url;
use crate::{Caller, ClusterApi, EtcdError, KeyspaceApi, Reply, mismatched};

/// Why a call about keyspaces has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyspaceError {
    Refused(EtcdError),
    /// What is wrong with the request.
    Invalid(String),
}

type Result<T> = std::result::Result<T, KeyspaceError>;
type KeyspaceReply = Result<Reply<own_pb::Keyspace>>;

impl From<EtcdError> for KeyspaceError {
    fn from(error: EtcdError) -> KeyspaceError {
        KeyspaceError::Refused(error)
    }
}

impl From<KeyspaceError> for Status {
    fn from(error: KeyspaceError) -> Status {
        match error {
            KeyspaceError::Refused(error) => error.into(),
            KeyspaceError::Invalid(why) => Status::invalid_argument(format!("metastore: {why}")),
        }
    }
}

impl ClusterApi {
    pub async fn keyspace_create(
        &self,
        keyspace: &KeyspaceApi,
        caller: &Caller,
        request: own_pb::KeyspaceCreateRequest,
        check_port: PortCheck,
    ) -> KeyspaceReply {
        let configure =
            self.configure(keyspace, caller, request.name, request.settings, check_port).await?;
        self.change_keyspace(keyspace, caller, KeyspaceOperation::Create(configure)).await
    }

    pub async fn keyspace_update(
        &self,
        keyspace: &KeyspaceApi,
        caller: &Caller,
        request: own_pb::KeyspaceUpdateRequest,
        check_port: PortCheck,
    ) -> KeyspaceReply {
        let configure =
            self.configure(keyspace, caller, request.name, request.settings, check_port).await?;
        self.change_keyspace(keyspace, caller, KeyspaceOperation::Update(configure)).await
    }

    pub async fn keyspace_delete(
        &self,
        keyspace: &KeyspaceApi,
        caller: &Caller,
        request: own_pb::KeyspaceDeleteRequest,
    ) -> KeyspaceReply {
        self.prepare_keyspace_call(keyspace, caller).await?;
        let operation = match request {
            _ if request.name == DEFAULT_NAME => {
                return Err(KeyspaceError::Invalid("`default` cannot be deleted".to_owned()));
            }
            own_pb::KeyspaceDeleteRequest { name, only_restore: true } => {
                KeyspaceOperation::CancelRestore(name)
            }
            own_pb::KeyspaceDeleteRequest { name, .. } => KeyspaceOperation::Delete(name),
        };
        self.change_keyspace(keyspace, caller, operation).await
    }

    /// `default` comes first, then the others by name.
    pub async fn keyspace_list(
        &self,
        keyspace: &KeyspaceApi,
        caller: &Caller,
    ) -> Result<Reply<Vec<own_pb::Keyspace>>> {
        self.prepare_keyspace_call(keyspace, caller).await?;
        let catalog = self.store.catalog();
        let mut tenants: Vec<Arc<Definition>> = catalog.tenants().cloned().collect();
        tenants.sort_by(|a, b| a.name.cmp(&b.name));
        let all = catalog.get(KeyspaceId::DEFAULT).into_iter().chain(tenants);
        Ok(self.default.reply(all.map(|definition| self.describe(&definition)).collect()))
    }

    pub async fn keyspace_get(
        &self,
        keyspace: &KeyspaceApi,
        caller: &Caller,
        request: own_pb::KeyspaceGetRequest,
    ) -> KeyspaceReply {
        self.prepare_keyspace_call(keyspace, caller).await?;
        let catalog = self.store.catalog();
        let serving = catalog.id_of(&request.name).and_then(|id| catalog.get(id));
        let definition = serving.or_else(|| catalog.restoring(&request.name).cloned());
        Ok(self.default.reply(self.describe(&*definition.ok_or(EtcdError::KeyspaceNotFound)?)))
    }

    pub async fn keyspace_restore_begin(
        &self,
        keyspace: &KeyspaceApi,
        caller: &Caller,
        request: own_pb::KeyspaceRestoreBeginRequest,
        check_port: PortCheck,
    ) -> KeyspaceReply {
        let configure =
            self.configure(keyspace, caller, request.name, request.settings, check_port).await?;
        if configure.name == DEFAULT_NAME {
            let why = "`default` is restored with its cluster: see `metastore snapshot restore`";
            return Err(KeyspaceError::Invalid(why.to_owned()));
        }
        let begin = BeginRestore { configure, replaces: request.replace };
        self.change_keyspace(keyspace, caller, KeyspaceOperation::BeginRestore(begin)).await
    }

    pub async fn keyspace_restore_part(
        &self,
        keyspace: &KeyspaceApi,
        caller: &Caller,
        request: own_pb::KeyspaceRestorePartRequest,
    ) -> KeyspaceReply {
        let _ = keyspace.authorize(caller, Maintenance::KEYSPACES).await?;
        self.default.wait_for_memory().await?;
        // Without the alarm, which would stop the writes of all keyspaces.
        let fits = self.store.quota_available_after_sweep(2 * request.encoded_len() as u64);
        if !fits.await.map_err(EtcdError::from)? {
            return Err(EtcdError::NoSpace.into());
        }
        let mut part =
            RestorePart { keyspace: request.id, number: request.number, ..RestorePart::default() };
        for own_pb::EtcdEntry { bucket, key, value } in request.entries {
            add_to_restore(&mut part, &bucket, &key, value).ok_or(EtcdError::BadRestore)?;
        }
        if self.store.inspect_cluster(|cluster| cluster.tables.format_level) < FormatLevel::REPAIR {
            part.source_version = None;
        }
        self.change_keyspace(keyspace, caller, KeyspaceOperation::RestorePart(part)).await
    }

    pub async fn keyspace_restore_finish(
        &self,
        keyspace: &KeyspaceApi,
        caller: &Caller,
        request: own_pb::KeyspaceRestoreFinishRequest,
    ) -> KeyspaceReply {
        self.prepare_keyspace_call(keyspace, caller).await?;
        let own_pb::KeyspaceRestoreFinishRequest { id, parts, follow, only_if_unused } = request;
        let finish = FinishRestore { keyspace: id, parts, follows: follow, only_if_unused };
        self.change_keyspace(keyspace, caller, KeyspaceOperation::FinishRestore(finish)).await
    }

    /// Waits for the newest catalog, and checks the permission before anything else.
    async fn prepare_keyspace_call(&self, keyspace: &KeyspaceApi, caller: &Caller) -> Result<()> {
        keyspace.confirm_copy(caller).await?;
        let _ = keyspace.authorize(caller, Maintenance::KEYSPACES).await?;
        Ok(())
    }

    async fn configure(
        &self,
        keyspace: &KeyspaceApi,
        caller: &Caller,
        name: String,
        settings: Option<own_pb::KeyspaceSettings>,
        check_port: PortCheck,
    ) -> Result<Configure> {
        self.prepare_keyspace_call(keyspace, caller).await?;
        let mut configure =
            keyspace_settings::configure(name, settings).map_err(KeyspaceError::Invalid)?;
        let cluster = self.store.inspect_cluster(|cluster| Arc::clone(&cluster.tables));
        // Responses have the value 0, which a client may send back.
        if cluster.format_level < FormatLevel::REPAIR
            && configure.connections_max.take().is_some_and(|count| count != 0)
        {
            let why = "a limit on connections needs format level 4, which is activated once all members respond";
            return Err(KeyspaceError::Invalid(why.to_owned()));
        }
        let check_port = |offset| check_port(&self.config(), offset);
        let checked = keyspace_settings::check_routes(
            &configure,
            &cluster,
            &caller.connection.way_in,
            check_port,
        );
        checked.map(|()| configure).map_err(KeyspaceError::Invalid)
    }

    async fn change_keyspace(
        &self,
        keyspace: &KeyspaceApi,
        caller: &Caller,
        operation: KeyspaceOperation,
    ) -> KeyspaceReply {
        if self.store.inspect_cluster(|cluster| cluster.tables.format_level)
            < FormatLevel::KEYSPACES
        {
            return Err(EtcdError::KeyspacesInactive.into());
        }
        let patience = self.config().raft.request_timeout();
        timeout(patience, self.until_term_has_id()).await.map_err(|_| EtcdError::Timeout)?;
        let Reply { header, outcome } = keyspace.propose(caller, operation.into(), 0).await?;
        let Outcome::Keyspace(definition) = outcome else { mismatched(&outcome) };
        Ok(Reply { header, outcome: self.describe(&definition) })
    }

    /// A new keyspace takes its random id from the term, which gets one a moment after the format level has been raised.
    async fn until_term_has_id(&self) {
        let is_due = |cluster: &Published| {
            cluster.tables.format_level >= FormatLevel::REPAIR
                && cluster.tables.terms.id_at(cluster.applied) == TermId::MISSING
        };
        while self.store.inspect_cluster(is_due) {
            sleep(LEADER_POLL).await;
        }
    }

    /// A deleted keyspace has only its definition.
    fn describe(&self, definition: &Definition) -> own_pb::Keyspace {
        let Definition { id, name, settings, is_restoring, .. } = definition.clone();
        let members = self.store.inspect_cluster(|cluster| Arc::clone(&cluster.tables));
        // A client that knows only the server name must use it.
        let server_name =
            settings.server_names.first().filter(|_| id != 0 && settings.port_offset == 0);
        let way_in = WayIn { server_name: server_name.cloned(), ..WayIn::default() };
        let urls = members.members.iter().flat_map(|member| &member.client_urls);
        let mut client_urls: Vec<String> =
            urls.filter_map(|url| tenant_url(url, &settings, &way_in)).collect();
        client_urls.dedup();
        let settings = own_pb::KeyspaceSettings {
            quota_bytes: Some(settings.quota_bytes),
            port_offset: Some(settings.port_offset),
            server_names: Some(own_pb::KeyspaceNames { names: settings.server_names }),
            client_cns: Some(own_pb::KeyspaceNames { names: settings.common_names }),
            max_requests_per_second: Some(settings.requests_per_second_max),
            max_watches: Some(settings.watches_max),
            max_leases: Some(settings.leases_max),
            max_connections: Some(settings.connections_max),
        };
        let keyspace = own_pb::Keyspace {
            id,
            name,
            settings: Some(settings),
            is_restoring,
            client_urls,
            ..Default::default()
        };
        let Some(store) = self.store.in_keyspace(KeyspaceId(id)) else { return keyspace };
        let (header, published) = (store.header(), store.published());
        let alarms: BTreeSet<String> =
            published.tables.alarms.iter().map(|it| it.alarm.to_string()).collect();
        own_pb::Keyspace {
            cluster_id: header.cluster_id,
            revision: header.revision,
            size_bytes: published.size.total_bytes,
            keys: store.key_count(),
            leases: published.leases as u64,
            alarms: alarms.into_iter().collect(),
            is_auth_enabled: published.tables.auth.is_enabled,
            ..keyspace
        }
    }
}
