//! The members of a cluster, and what an operator does with them.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use e2e::until;
use futures_util::future::join_all;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::cluster_client::ClusterClient;
use metastore_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use testkit::ports::PortBlock;
use testkit::programs::metastore;
use testkit::{Member, Setup};
use tokio::time::timeout;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status};

use testkit::network::{Network, Place};

/// The members that found each cluster, by their numbers.
pub(crate) const FOUNDERS: [u16; 3] = [1, 2, 3];
/// Later ones have greater numbers.
const NUMBER_MAX: u16 = 6;
/// A member that does not answer for so long is paused or cut off.
const ANSWER_MAX: Duration = Duration::from_millis(500);

const NOT_A_LEARNER: &str = "etcdserver: can only promote a learner member";

/// The client addresses of the members.
pub(crate) type Endpoints = Arc<Mutex<Vec<SocketAddr>>>;

/// How the members run.
#[derive(Clone, Default)]
pub(crate) struct Settings {
    pub(crate) election_ms: u64,
    pub(crate) flags: Vec<&'static str>,
    /// The engine of all members. `None`: the second one has RocksDB if the build has it, the others have the default.
    pub(crate) engine: Option<String>,
    /// Whether members reach each other through a [`Network`], whose links can be cut.
    pub(crate) has_network: bool,
    /// The regions of the members, in order of their numbers. Later members have none.
    pub(crate) regions: Vec<&'static str>,
    /// The round trip between members of different regions, if there is a network.
    pub(crate) round_trip: Option<Duration>,
    /// Data directories that are not in the folder of the test.
    pub(crate) data_dirs: BTreeMap<u16, PathBuf>,
    /// A library that all members load first. Each gets the path of a file as `SYNC_DELAY`.
    pub(crate) preload: Option<PathBuf>,
    /// The program of all members, if it is not that of this build.
    pub(crate) program: Option<PathBuf>,
}

impl Settings {
    /// Short elections, and small files, so that snapshots happen between the faults. A killed process loses nothing that
    /// was not synced: without syncs, the tests depend less on what else the disk does.
    pub(crate) fn quick() -> Settings {
        let mut settings = Settings::with_syncs();
        settings.flags.push("--unsafe-no-fsync");
        settings
    }

    /// The same for tests in which the leader must not change by itself, even if the machine is busy.
    pub(crate) fn with_stable_leader() -> Settings {
        Settings { election_ms: 1000, ..Settings::quick() }
    }

    pub(crate) fn with_syncs() -> Settings {
        let flags = vec!["--log-segment-bytes=1048576", "--snapshot-log-bytes=1048576"];
        Settings { election_ms: 200, flags, ..Settings::default() }
    }
}

/// Dropping it kills the members and removes their data, unless the test has failed.
pub(crate) struct Cluster {
    members: BTreeMap<u16, Member>,
    /// The connections of [`Cluster::channel`].
    channels: RefCell<BTreeMap<u16, Channel>>,
    pub(crate) endpoints: Endpoints,
    /// Of a user with the role `root`, if authentication is on.
    pub(crate) token: Option<String>,
    network: Option<Network>,
    settings: Settings,
    ports: PortBlock,
    folder: tempfile::TempDir,
}

impl Cluster {
    /// Starts three members and waits until they are ready.
    pub(crate) fn start(settings: Settings) -> Cluster {
        Cluster::found(settings, &FOUNDERS)
    }

    /// Starts a cluster of these members, to which others can be added at once.
    pub(crate) fn start_small(mut settings: Settings, founders: &[u16]) -> Cluster {
        settings.flags.push("--strict-reconfig-check=false");
        Cluster::found(settings, founders)
    }

    fn found(settings: Settings, founders: &[u16]) -> Cluster {
        let ports = PortBlock::reserve();
        let place = |number| Place {
            number,
            advertised: address(&ports, number, Port::Advertised),
            listening: address(&ports, number, Port::Peer),
        };
        let network =
            settings.has_network.then(|| Network::start((1..=NUMBER_MAX).map(place).collect()));
        if let (Some(network), Some(round_trip)) = (&network, settings.round_trip) {
            for (one, region) in (1..).zip(&settings.regions) {
                let remote = (1..).zip(&settings.regions).filter(|(_, other)| *other != region);
                remote.for_each(|(other, _)| network.set_round_trip(one, other, round_trip));
            }
        }
        let mut cluster = Cluster {
            members: BTreeMap::new(),
            channels: RefCell::default(),
            endpoints: Endpoints::default(),
            token: None,
            network,
            settings,
            ports,
            folder: tempfile::tempdir().expect("make a temporary folder"),
        };
        for number in founders {
            cluster.prepare(*number, founders, "new");
        }
        cluster.start_again(founders);
        cluster.publish_endpoints();
        cluster
    }

    /// Creates a member without starting it. `listed` are the members that it is told of.
    fn prepare(&mut self, number: u16, listed: &[u16], state: &str) {
        let listed = listed.iter().map(|number| format!("m{number}={}", self.peer_url(*number)));
        let listed: Vec<String> = listed.collect();
        let port = |port| address(&self.ports, number, port).port();
        let election_ms = self.settings.election_ms;
        let mut flags = vec![
            format!("--initial-cluster-state={state}"),
            format!("--heartbeat-interval={}", election_ms / 10),
            format!("--election-timeout={election_ms}"),
        ];
        flags.extend(self.settings.flags.iter().map(|&flag| flag.to_owned()));
        flags.extend(
            self.settings
                .regions
                .get(usize::from(number) - 1)
                .map(|region| format!("--region={region}")),
        );
        if let Some(engine) = &self.settings.engine {
            flags.push(format!("--engine={engine}"));
        } else if cfg!(feature = "rocksdb") && number == 2 {
            // Members may have different engines.
            flags.push("--engine=rocksdb".to_owned());
        }
        let folder = self.folder.path().join(format!("m{number}"));
        let data_dir = self.settings.data_dirs.get(&number).cloned().unwrap_or(folder);
        let mut setup = Setup::of(self.settings.program.as_deref().unwrap_or(metastore()))
            .member_of(&format!("m{number}"), &listed.join(","))
            .ports(port(Port::Client), port(Port::Peer))
            .advertise_peer_url(&self.peer_url(number))
            .folder(self.folder.path())
            .data_dir(data_dir)
            .flags(flags);
        if let Some(library) = &self.settings.preload {
            let delay = self.sync_delay_file(number);
            setup = setup.envs([("LD_PRELOAD", library), ("SYNC_DELAY", &delay)]);
        }
        self.channels.get_mut().remove(&number);
        self.members.insert(number, setup.build());
    }

    pub(crate) fn peer_url(&self, number: u16) -> String {
        let port = if self.network.is_some() { Port::Advertised } else { Port::Peer };
        format!("http://{}", address(&self.ports, number, port))
    }

    fn sync_delay_file(&self, number: u16) -> PathBuf {
        self.folder.path().join(format!("m{number}.delay"))
    }

    /// Delays each sync of a member by so many milliseconds, those under way included.
    pub(crate) fn delay_syncs(&self, number: u16, delay_ms: u64) {
        let (file, new) = (self.sync_delay_file(number), self.folder.path().join("new.delay"));
        std::fs::write(&new, delay_ms.to_string()).expect("write a file");
        std::fs::rename(new, file).expect("replace a file");
    }

    pub(crate) fn member(&mut self, number: u16) -> &mut Member {
        self.members.get_mut(&number).expect("the test has created it")
    }

    pub(crate) fn members(&mut self) -> impl Iterator<Item = (u16, &mut Member)> {
        self.members.iter_mut().map(|(number, member)| (*number, member))
    }

    /// The numbers of all members that run and are not paused.
    pub(crate) fn serving(&self) -> Vec<u16> {
        let serving = self.members.iter().filter(|(_, member)| member.is_serving());
        serving.map(|(number, _)| *number).collect()
    }

    pub(crate) fn network(&self) -> &Network {
        self.network.as_ref().expect("the settings ask for it")
    }

    pub(crate) fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Starts a process without waiting.
    pub(crate) fn spawn(&mut self, number: u16) {
        let process = self.member(number).spawn();
        if let Some(network) = &self.network {
            network.set_process(number, process);
        }
    }

    /// Starts members that do not run, and waits until they are ready.
    pub(crate) fn start_again(&mut self, numbers: &[u16]) {
        numbers.iter().for_each(|number| self.spawn(*number));
        numbers.iter().for_each(|number| self.member(*number).wait_until_ready());
    }

    fn publish_endpoints(&self) {
        let addresses = self.members.values().map(|member| member.client).collect();
        *self.endpoints.lock().expect("nobody panics with it") = addresses;
    }

    /// The leader, if all members that run name the same one.
    pub(crate) async fn leader(&self) -> Option<u16> {
        let serving = self.serving();
        let statuses = join_all(serving.iter().map(|number| self.status(*number))).await;
        let statuses: Vec<pb::StatusResponse> = statuses.into_iter().collect::<Option<_>>()?;
        let leader = statuses.first()?.leader;
        let are_agreed = statuses.iter().all(|status| status.leader == leader);
        let is_leader = |status: &pb::StatusResponse| {
            status.header.as_ref().is_some_and(|header| header.member_id == leader)
        };
        let at = statuses.iter().position(is_leader).filter(|_| are_agreed)?;
        Some(serving[at])
    }

    async fn status(&self, number: u16) -> Option<pb::StatusResponse> {
        let answer = async {
            let mut client = MaintenanceClient::new(self.channel(number));
            client.status(self.request(pb::StatusRequest {})).await.ok()
        };
        Some(timeout(ANSWER_MAX, answer).await.ok()??.into_inner())
    }

    /// A connection to a member for [`until`]. It is opened when it is needed, and again after an error.
    pub(crate) fn channel(&self, number: u16) -> Channel {
        let member = &self.members[&number];
        let connect = || {
            let endpoint = Endpoint::from_shared(format!("http://{}", member.client));
            endpoint.expect("a valid URL").connect_timeout(ANSWER_MAX).connect_lazy()
        };
        self.channels.borrow_mut().entry(number).or_insert_with(connect).clone()
    }

    /// Waits until all members that run name the same leader.
    pub(crate) fn wait_for_leader(&self) -> u16 {
        until("a leader", async || self.leader().await)
    }

    /// Waits until no member that runs knows a leader.
    pub(crate) fn wait_for_no_leader(&self) {
        until("no leader", async || {
            let serving = self.serving();
            let statuses = join_all(serving.iter().map(|number| self.status(*number))).await;
            let has_none = |status: &Option<pb::StatusResponse>| {
                status.as_ref().is_some_and(|status| status.leader == 0)
            };
            statuses.iter().all(has_none).then_some(())
        });
    }

    /// Waits until another member than `number` leads, in the eyes of the others.
    pub(crate) fn wait_for_leader_other_than(&self, number: u16) -> u16 {
        until("another leader", async || self.leader().await.filter(|leader| *leader != number))
    }

    /// Transfers the leadership, again and again until this member has it.
    pub(crate) fn move_leader(&self, to: u16) {
        let target_id = self.member_id(to);
        until("a transfer of the leadership", async || {
            let leader = self.leader().await?;
            if leader != to {
                let mut client = MaintenanceClient::new(self.channel(leader));
                // It may have lost the leadership meanwhile.
                let transfer = self.request(pb::MoveLeaderRequest { target_id });
                let _ = client.move_leader(transfer).await;
                return None;
            }
            Some(())
        });
    }

    pub(crate) fn member_id(&self, number: u16) -> u64 {
        let name = format!("m{number}");
        until("the list of members", async || {
            let list = self.request(pb::MemberListRequest { linearizable: true });
            let list = self.operator().member_list(list).await.ok()?.into_inner();
            list.members.iter().find(|member| member.name == name).map(|member| member.id)
        })
    }

    /// A request of the operator.
    pub(crate) fn request<T>(&self, message: T) -> Request<T> {
        with_token(message, self.token.as_deref())
    }

    fn operator(&self) -> ClusterClient<Channel> {
        let serving = self.serving();
        ClusterClient::new(self.channel(serving[fastrand::usize(..serving.len())]))
    }

    /// Removes a member from the cluster. If it runs, it ends by itself.
    pub(crate) fn remove(&mut self, number: u16) {
        let id = self.member_id(number);
        until("the removal of a member", async || {
            let removed = self.request(pb::MemberRemoveRequest { id });
            is_done(self.operator().member_remove(removed).await, Code::NotFound)
        });
        let mut member = self.members.remove(&number).expect("it is a member");
        if member.is_serving() {
            assert_eq!(member.wait_for_end(), Some(0), "{}", member.log());
        }
        self.publish_endpoints();
    }

    /// Adds a member without starting it.
    pub(crate) fn announce(&mut self, number: u16, is_learner: bool) {
        let url = self.peer_url(number);
        until("the addition of a member", async || {
            let peer_ur_ls = vec![url.clone()];
            let added = self.request(pb::MemberAddRequest { peer_ur_ls, is_learner });
            is_done(self.operator().member_add(added).await, Code::FailedPrecondition)
        });
        let listed: Vec<u16> = self.members.keys().copied().chain([number]).collect();
        self.prepare(number, &listed, "existing");
    }

    /// Adds a standby with `metastorectl`, and starts it.
    pub(crate) fn add_standby(&mut self, number: u16) {
        let add = format!("member add m{number} --standby --peer-urls={}", self.peer_url(number));
        // A new cluster activates the format level a moment after its startup.
        until("the addition of a standby", async || match self.ctl(self.serving()[0], &add) {
            Ok(text) => text.contains("added as standby").then_some(()),
            Err(error) => error.contains("Peer URLs already exists").then_some(()),
        });
        let listed: Vec<u16> = self.members.keys().copied().chain([number]).collect();
        self.prepare(number, &listed, "existing");
        self.start_again(&[number]);
        self.publish_endpoints();
    }

    pub(crate) fn client_address(&self, number: u16) -> SocketAddr {
        self.members[&number].client
    }

    /// Adds a member and starts it. A learner becomes a voter as soon as it can.
    pub(crate) fn add(&mut self, number: u16, is_learner: bool) {
        self.announce(number, is_learner);
        self.start_again(&[number]);
        if is_learner {
            let id = self.member_id(number);
            until("the promotion of a learner", async || {
                let promoted = self.request(pb::MemberPromoteRequest { id });
                let promoted = self.operator().member_promote(promoted).await;
                // An earlier attempt may have done it without an answer.
                let is_voter = |refusal: Status| refusal.message() == NOT_A_LEARNER;
                promoted.map_or_else(is_voter, |_| true).then_some(())
            });
        }
        self.publish_endpoints();
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        for (number, member) in &self.members {
            let log = member.whole_log();
            // The test has failed already.
            let _ = std::fs::write(self.folder.path().join(format!("m{number}.log")), log);
        }
        self.folder.disable_cleanup(true);
        eprintln!("the files and logs of the members are in {}", self.folder.path().display());
    }
}

pub(crate) fn with_token<T>(message: T, token: Option<&str>) -> Request<T> {
    let mut request = Request::new(message);
    if let Some(token) = token {
        request.metadata_mut().insert("token", token.parse().expect("a header"));
    }
    request
}

/// Whether a change of the membership has succeeded. An earlier attempt may have done it without an answer: then the answer
/// has the code `repeated`.
pub(crate) fn is_done<T>(answer: Result<T, Status>, repeated: Code) -> Option<()> {
    match answer {
        Ok(_) => Some(()),
        Err(status) => (status.code() == repeated).then_some(()),
    }
}

/// A member that is a cluster of its own.
pub(crate) fn single(data_dir: &Path) -> Setup {
    // A member fills four segments with zeros when it starts.
    Setup::new().data_dir(data_dir).constant_ids().flags(["--log-segment-bytes=2097152"])
}

/// The purpose of a port.
#[derive(Clone, Copy)]
enum Port {
    Client,
    /// Where the member listens for others.
    Peer,
    /// Where others reach it through a [`Network`].
    Advertised,
}

fn address(ports: &PortBlock, number: u16, port: Port) -> SocketAddr {
    ports.address(3 * (number - 1) + port as u16)
}
