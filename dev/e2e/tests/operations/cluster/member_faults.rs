//! Faults of a single member, and the alerts that they must cause.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use e2e::until;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::cluster_client::ClusterClient;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::lease_client::LeaseClient;
use metastore_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use metastore_proto::etcdserverpb::watch_client::WatchClient;
use rustix::process::{Pid, Resource, Rlimit, prlimit};
use testkit::{Authority, Member, http1};
use tokio_stream::StreamExt as _;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};

use crate::cluster::members::single;
use crate::cluster::prometheus::{Alerts, Targets};

const NO_SYNCS: &str = "--unsafe-no-fsync";

pub(crate) struct Fault {
    pub(crate) job: &'static str,
    /// `FOLDER` stands for the folder of the member.
    flags: &'static [&'static str],
    inject: fn(&FaultyMember, &Alerts<'_>),
}

pub(crate) const FAULTS: &[Fault] = &[
    Fault { job: "quota", flags: &[NO_SYNCS, "--quota-backend-bytes=1000000"], inject: fill_quota },
    Fault {
        job: "memory",
        flags: &[
            NO_SYNCS,
            "--engine=memory",
            "--max-memory-bytes=150000000",
            "--memory-reserve-bytes=50000000",
        ],
        inject: fill_memory,
    },
    Fault { job: "tenant", flags: &[NO_SYNCS], inject: fill_tenant },
    Fault { job: "corrupt", flags: &[NO_SYNCS], inject: raise_corrupt_alarm },
    Fault { job: "limit", flags: &[NO_SYNCS, "--max-leases=1"], inject: exceed_limit },
    Fault { job: "files", flags: &[NO_SYNCS], inject: lower_file_limit },
    Fault { job: "watcher", flags: &[NO_SYNCS], inject: read_no_events },
    Fault { job: "damage", flags: &[NO_SYNCS, "--corrupt-check-time=100ms"], inject: damage_file },
    Fault { job: "disk", flags: &[], inject: slow_down_disk },
    Fault {
        job: "snapshots",
        flags: &[NO_SYNCS, "--snapshot-log-bytes=1048576"],
        inject: break_folder_of_snapshots,
    },
    Fault {
        job: "backups",
        flags: &[NO_SYNCS, "--backup-store=FOLDER/backups", "--backup-increment-interval=200ms"],
        inject: break_store_of_backups,
    },
    Fault {
        job: "writer",
        flags: &[NO_SYNCS, "--backup-store=FOLDER/backups"],
        inject: end_leadership,
    },
    Fault {
        job: "panic",
        flags: &[NO_SYNCS, "--backup-store=FOLDER/backups"],
        inject: break_clock,
    },
    Fault {
        job: "certificate",
        flags: &[NO_SYNCS, "--cert-file=FOLDER/server.pem", "--key-file=FOLDER/server.key"],
        inject: expire_certificate,
    },
    Fault {
        job: "renewal",
        flags: &[NO_SYNCS, "--cert-file=FOLDER/server.pem", "--key-file=FOLDER/server.key"],
        inject: break_key,
    },
    #[cfg(feature = "rocksdb")]
    Fault {
        job: "engine",
        flags: &[NO_SYNCS, "--engine=rocksdb", "--rocksdb-write-buffer-bytes=1048576"],
        inject: block_flushes,
    },
];

fn fill_quota(member: &FaultyMember, alerts: &Alerts<'_>) {
    (0..17).for_each(|_| member.put(50_000).expect("85 % of the quota"));
    alerts.expect(&["MetaStoreSpaceLow"]);
    alerts.expect_while(&["MetaStoreNoSpace", "MetaStoreFailedRequests"], || {
        drop(member.put(100_000));
    });
}

fn fill_tenant(member: &FaultyMember, alerts: &Alerts<'_>) {
    let send =
        |line, headers, body: &str| http1::send(member.member.client_port, line, headers, body).0;
    assert_eq!(send("POST /keyspaces/shop", "", r#"{"quota_bytes": 100000}"#), 201);
    let put = || send("PUT /kv/key", "x-metastore-keyspace: shop\r\n", &"x".repeat(85_000));
    assert_eq!(put(), 204);
    alerts.expect(&["MetaStoreKeyspaceSpaceLow"]);
    alerts.expect_while(&["MetaStoreKeyspaceAlarm", "MetaStoreFailedRequests"], || {
        assert_ne!(put(), 204)
    });
}

fn fill_memory(member: &FaultyMember, alerts: &Alerts<'_>) {
    (0..100).for_each(|_| member.put(200_000).expect("writes are still accepted"));
    alerts.expect(&["MetaStoreMemoryLow"]);
}

/// The tests of `process/repair.rs` show that the leader raises this alarm for a member with other data.
fn raise_corrupt_alarm(member: &FaultyMember, alerts: &Alerts<'_>) {
    let raise = pb::AlarmRequest {
        action: pb::alarm_request::AlarmAction::Activate.into(),
        alarm: pb::AlarmType::Corrupt.into(),
        ..pb::AlarmRequest::default()
    };
    let raised = member.call(async |channel| MaintenanceClient::new(channel).alarm(raise).await);
    raised.expect("any client may raise it");
    alerts.expect(&["MetaStoreCorrupt"]);
}

fn exceed_limit(member: &FaultyMember, alerts: &Alerts<'_>) {
    let lease = pb::LeaseGrantRequest { ttl: 600, id: 0 };
    let grant = || member.call(async |channel| LeaseClient::new(channel).lease_grant(lease).await);
    grant().expect("the first lease is allowed");
    alerts.expect_while(&["MetaStoreRefusals", "MetaStoreFailedRequests"], || {
        assert_eq!(grant().expect_err("there is one already").code(), Code::ResourceExhausted);
    });
}

fn lower_file_limit(member: &FaultyMember, alerts: &Alerts<'_>) {
    let process = Pid::from_raw(member.member.process().id().cast_signed());
    let maximum = rustix::process::getrlimit(Resource::Nofile).maximum;
    alerts.expect_while(&["MetaStoreFilesLow"], || {
        let open =
            fs::read_dir(format!("/proc/{}/fd", member.member.process().id())).expect("it runs");
        // To count its files, the member opens one more.
        let current = Some(open.count() as u64 + 3);
        prlimit(process, Resource::Nofile, Rlimit { current, maximum }).expect("a lower limit");
    });
}

fn read_no_events(member: &FaultyMember, alerts: &Alerts<'_>) {
    let create = pb::WatchCreateRequest { key: "key".into(), ..pb::WatchCreateRequest::default() };
    let request_union = Some(pb::watch_request::RequestUnion::CreateRequest(create));
    let _unread = member.call(async |channel| {
        let request = pb::WatchRequest { request_union: request_union.clone() };
        let requests = tokio_stream::once(request).chain(tokio_stream::pending());
        let mut events = WatchClient::new(channel).watch(requests).await.expect("a stream");
        assert!(events.get_mut().message().await.expect("an answer").expect("an answer").created);
        events
    });
    // The connection and the queue of the stream take some megabytes.
    alerts.expect_while(&["MetaStoreWatchersBehind"], || {
        (0..2).for_each(|_| member.put(1 << 20).expect("writers do not wait for watchers"));
    });
}

fn slow_down_disk(member: &FaultyMember, alerts: &Alerts<'_>) {
    member.delay_syncs(600);
    alerts.expect_while(&["MetaStoreSlowDisk", "MetaStoreSlowRequests"], || drop(member.put(1)));
}

fn damage_file(member: &FaultyMember, alerts: &Alerts<'_>) {
    let path = member.folder.join("data").join(testkit::files::HOME).join("DIRECTORY");
    fs::write(path, "damaged").expect("write a file");
    alerts.expect(&["MetaStoreFilesDamaged"]);
}

fn break_folder_of_snapshots(member: &FaultyMember, alerts: &Alerts<'_>) {
    member.replace_by_file(&format!("data/{}", testkit::files::SNAPSHOTS));
    alerts.expect_while(&["MetaStoreSnapshotsFail"], || {
        member.put(500_000).expect("the log has room");
    });
}

fn break_store_of_backups(member: &FaultyMember, alerts: &Alerts<'_>) {
    member.replace_by_file("backups");
    alerts.expect_while(&["MetaStoreBackupsFail", "MetaStoreKeyspaceBackupOld"], || {
        member.put(1).expect("it goes on")
    });
}

/// A second voter that never starts takes the quorum away, so nobody writes the backups.
fn end_leadership(member: &FaultyMember, alerts: &Alerts<'_>) {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    let url = format!("http://{}", silent.local_addr().expect("it is bound"));
    let add = pb::MemberAddRequest { peer_ur_ls: vec![url], is_learner: false };
    let added = member.call(async |it| ClusterClient::new(it).member_add(add.clone()).await);
    added.expect("a single member may add one");

    alerts.expect(&["MetaStoreBackupsStopped", "MetaStoreNoLeader", "MetaStoreMemberDisconnected"]);
}

fn expire_certificate(member: &FaultyMember, alerts: &Alerts<'_>) {
    Authority::new(&member.folder, "ca").sign_expired("server");
    alerts.expect(&["MetaStoreCertificateExpires"]);
}

fn break_key(member: &FaultyMember, alerts: &Alerts<'_>) {
    fs::write(member.folder.join("server.key"), "not a key").expect("write a file");
    alerts.expect(&["MetaStoreTlsReloadFailed"]);
}

/// The task of the backups reads the clock each second.
fn break_clock(member: &FaultyMember, alerts: &Alerts<'_>) {
    fs::write(member.folder.join("clock-failure"), "").expect("write a file");
    alerts.expect(&["MetaStorePanic"]);
    member.put(1).expect("the member goes on");
}

/// Only RocksDB syncs. When all its write buffers wait for a flush, it takes no writes.
#[cfg(feature = "rocksdb")]
fn block_flushes(member: &FaultyMember, alerts: &Alerts<'_>) {
    /// How long the client waits. The member still tries to write the value afterwards.
    const ANSWER_MAX: std::time::Duration = std::time::Duration::from_millis(1500);
    /// Far more than the write buffers take, and less than the member keeps waiting before it refuses requests.
    const PUTS_MAX: usize = 16;

    member.delay_syncs(crate::cluster::disks::HANGING_SYNC_MS);
    for _ in 0..PUTS_MAX {
        member.call(async |channel| {
            drop(tokio::time::timeout(ANSWER_MAX, KvClient::new(channel).put(put(1 << 20))).await);
        });
    }
    alerts.expect(&["MetaStoreEngineStopped"]);
}

/// A cluster of one member.
pub(crate) struct FaultyMember {
    fault: &'static Fault,
    member: Member,
    channel: OnceLock<Channel>,
    folder: PathBuf,
}

impl FaultyMember {
    /// `library` delays syncs, and lets the clock fail.
    pub(crate) fn start(fault: &'static Fault, folder: &Path, library: &Path) -> FaultyMember {
        fs::create_dir(folder).expect("make a folder");
        Authority::new(folder, "ca").sign("server");
        let path = folder.to_str().expect("a text");
        let flags = fault.flags.iter().map(|flag| flag.replace("FOLDER", path));
        let setup = single(&folder.join("data")).flags(flags).envs([
            ("LD_PRELOAD", library.to_owned()),
            ("SYNC_DELAY", folder.join("sync-delay")),
            ("CLOCK_FAILURE", folder.join("clock-failure")),
        ]);
        let (channel, folder) = (OnceLock::new(), folder.to_owned());
        FaultyMember { fault, member: setup.start(), channel, folder }
    }

    pub(crate) fn targets(&self) -> Targets {
        Targets { job: self.fault.job, members: vec![self.member.client] }
    }

    /// Ends the member afterwards, so that the others have the processors.
    pub(crate) fn inject_fault(&mut self, alerts: &Alerts<'_>) {
        (self.fault.inject)(self, alerts);
        self.member.discard();
    }

    fn call<T>(&self, call: impl AsyncFn(Channel) -> T) -> T {
        until("a call", async || {
            let connect = || {
                let endpoint = Endpoint::from_shared(format!("http://{}", self.member.client));
                endpoint.expect("a valid URL").connect_lazy()
            };
            Some(call(self.channel.get_or_init(connect).clone()).await)
        })
    }

    fn put(&self, value_bytes: usize) -> Result<(), Status> {
        self.call(async |channel| KvClient::new(channel).put(put(value_bytes)).await.map(drop))
    }

    fn delay_syncs(&self, delay_ms: u64) {
        fs::write(self.folder.join("sync-delay"), delay_ms.to_string()).expect("write a file");
    }

    /// Nothing can be written to the folder afterwards, not even by root.
    fn replace_by_file(&self, folder: &str) {
        let path = self.folder.join(folder);
        // The member may write into the folder or create it again in between. It would follow one that was only moved.
        until("a file in the place of a folder", async || {
            fs::remove_dir_all(&path).and_then(|()| fs::write(&path, "")).ok()
        });
    }
}

fn put(value_bytes: usize) -> pb::PutRequest {
    let value = vec![b'x'; value_bytes].into();
    pb::PutRequest { key: "key".into(), value, ..pb::PutRequest::default() }
}
