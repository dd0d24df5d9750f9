//! The machines of a drill: their settings, their processes and the network between them. They know nothing about membership.

use std::collections::BTreeMap;
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::process::{Pid, Resource, Rlimit, WaitId, WaitIdOptions, prlimit, waitid};
use testkit::network::{Direction, Fault, Network, Place};
use testkit::ports::PortBlock;
use testkit::{Authority, Member, Setup, http1};

use super::client::{Client, RESPONSE_TIMEOUT};
use super::journal::Journal;
use super::plan::Options;
use super::volume::Volume;

/// The machines of the two regions. Those of the east found the cluster.
pub(super) const EAST: [u16; 3] = [1, 2, 3];
pub(super) const WEST: [u16; 2] = [4, 5];
/// Never a member: backups are tried here, and clones run here.
pub(super) const SPARE: u16 = 6;
/// The default.
pub(super) const ELECTION_TIMEOUT: Duration = Duration::from_secs(1);
/// The directory of the scheduled backups.
pub(super) const STORE: &str = "backups";
/// Lines of each log in the report of a failure.
const REPORTED_LINES: usize = 25;

/// Small files and short intervals. The drill ends processes and not the kernel, so nothing needs a sync.
const FLAGS: &str = "--unsafe-no-fsync --log-segment-bytes=1048576 --snapshot-log-bytes=1048576 \
    --follower-log-bytes=1048576 --rocksdb-write-buffer-bytes=4194304 --corrupt-check-time=5s --bcrypt-cost=4";
const TLS_FLAGS: &str = "--cert-file=node.pem --key-file=node.key --peer-cert-file=node.pem \
    --peer-key-file=node.key --peer-trusted-ca-file=ca.pem --peer-client-cert-auth";
const JWT_FLAGS: &str = "--auth-token=jwt,sign-method=HS256,priv-key=jwt.key,ttl=1h";
const BACKUP_FLAGS: &str = "--backup-increment-interval=1s --backup-failure-pause=1s";

pub(super) struct Machines {
    processes: BTreeMap<u16, Member>,
    clients: BTreeMap<u16, Client>,
    /// The release that is installed. A running process keeps its own.
    pub(super) program: PathBuf,
    setup: Options,
    /// The machines whose engine was changed.
    engines: BTreeMap<u16, &'static str>,
    network: Network,
    isolated: Vec<u16>,
    ports: PortBlock,
    folder: tempfile::TempDir,
    journal: Journal,
}

#[derive(Clone, Copy)]
enum Port {
    Client,
    Peer,
    /// Where the others reach the peer port, through the [`Network`].
    Advertised,
    Probes,
}

fn address(ports: &PortBlock, number: u16, port: Port) -> SocketAddr {
    ports.address(4 * (number - 1) + port as u16)
}

impl Machines {
    pub(super) fn new(setup: Options, program: PathBuf, journal: Journal) -> Machines {
        let folder = tempfile::tempdir().expect("make a temporary directory");
        Authority::new(folder.path(), "ca").sign("node");
        for (name, digit) in [("data.key", "1"), ("wrong.key", "2"), ("jwt.key", "3")] {
            std::fs::write(folder.path().join(name), digit.repeat(64)).expect("write a key");
        }
        let ports = PortBlock::of(4 * SPARE);
        let place = |number| Place {
            number,
            advertised: address(&ports, number, Port::Advertised),
            listening: address(&ports, number, Port::Peer),
        };
        let ca = setup.has_tls.then(|| folder.path().join("ca.pem"));
        let client =
            |number| Client::new(number, address(&ports, number, Port::Client), ca.as_deref());
        Machines {
            processes: BTreeMap::new(),
            clients: (1..=SPARE).map(|number| (number, client(number))).collect(),
            program,
            setup,
            engines: BTreeMap::new(),
            network: Network::start((1..=SPARE).map(place).collect()),
            isolated: Vec::new(),
            ports,
            folder,
            journal,
        }
    }

    /// Writes the settings of a machine. They stay the same until it joins again.
    pub(super) fn configure(&mut self, number: u16, listed: &[u16], state: &str) {
        let address = |port| address(&self.ports, number, port);
        let region = if EAST.contains(&number) { "east" } else { "west" };
        let mut setup = Setup::of(&self.program)
            .member_of(&format!("m{number}"), &self.initial_cluster(listed))
            .ports(address(Port::Client).port(), address(Port::Peer).port())
            .advertise_peer_url(&self.peer_url(number))
            .folder(self.folder())
            .data_dir(self.volume(number).data_dir())
            .flags([format!("--initial-cluster-state={state}"), format!("--region={region}")])
            .flags([format!("--listen-metrics-urls=http://{}", address(Port::Probes))])
            .flags(FLAGS.split(' ').chain(self.key_flag()))
            .flags(self.setup.has_jwt.then_some(JWT_FLAGS));
        if self.setup.has_tls {
            setup = setup.client_tls().peer_tls().flags(TLS_FLAGS.split(' '));
        }
        if self.setup.has_backup_store && number != SPARE {
            setup = setup.flags(["--backup-store", STORE]).flags(BACKUP_FLAGS.split(' '));
        }
        // A machine keeps its log.
        let member = self.processes.entry(number).or_insert_with(|| setup.clone().build());
        member.setup = setup;
    }

    /// The flags that a restore needs as well.
    pub(super) fn storage_flags(&self, number: u16) -> String {
        format!("--engine={} {}", self.engine(number), self.key_flag().unwrap_or_default())
    }

    fn key_flag(&self) -> Option<&'static str> {
        self.setup.has_encryption.then_some("--encryption-key-file=data.key")
    }

    pub(super) fn engine(&self, number: u16) -> &'static str {
        self.engines.get(&number).copied().unwrap_or(self.setup.engine())
    }

    /// It applies from the next startup on.
    pub(super) fn set_engine(&mut self, number: u16, engine: &'static str) {
        self.engines.insert(number, engine);
    }

    pub(super) fn initial_cluster(&self, listed: &[u16]) -> String {
        let entries = listed.iter().map(|number| format!("m{number}={}", self.peer_url(*number)));
        entries.collect::<Vec<_>>().join(",")
    }

    pub(super) fn peer_url(&self, number: u16) -> String {
        let scheme = if self.setup.has_tls { "https" } else { "http" };
        format!("{scheme}://{}", address(&self.ports, number, Port::Advertised))
    }

    /// The working directory of all processes.
    pub(super) fn folder(&self) -> &Path {
        self.folder.path()
    }

    pub(super) fn volume(&self, number: u16) -> Volume {
        Volume::new(self.folder().join(format!("m{number}")), self.journal.clone())
    }

    pub(super) fn client(&self, number: u16) -> &Client {
        &self.clients[&number]
    }

    /// Starts processes without waiting for them.
    pub(super) fn start(&mut self, numbers: &[u16]) {
        numbers.iter().for_each(|number| self.start_with(*number, ""));
    }

    /// Starts a process with further flags, which the next run does not have.
    pub(super) fn start_with(&mut self, number: u16, flags: &str) {
        self.start_without_engine(number, &format!("--engine={} {flags}", self.engine(number)));
    }

    /// The same, but it does not add `--engine`.
    pub(super) fn start_without_engine(&mut self, number: u16, flags: &str) {
        self.journal.note(format!("start m{number} {flags}"));
        let member = self.processes.get_mut(&number).expect("it is configured");
        let lasting = member.setup.clone();
        member.setup.program.clone_from(&self.program);
        member.setup.flags.extend(flags.split_whitespace().map(str::to_owned));
        self.network.set_process(number, member.spawn());
        member.setup = lasting;
    }

    pub(super) fn kill(&mut self, numbers: &[u16]) {
        self.signal("kill", numbers, Member::kill);
    }

    pub(super) fn stop(&mut self, numbers: &[u16]) {
        self.signal("stop", numbers, Member::stop);
    }

    pub(super) fn freeze(&mut self, numbers: &[u16]) {
        self.signal("freeze", numbers, Member::pause);
    }

    pub(super) fn thaw(&mut self, numbers: &[u16]) {
        self.signal("thaw", numbers, Member::resume);
    }

    /// Kills processes, and starts them again at once.
    pub(super) fn crash(&mut self, numbers: &[u16]) {
        self.kill(numbers);
        self.start(numbers);
    }

    fn signal(&mut self, verb: &str, numbers: &[u16], send: fn(&mut Member)) {
        for number in numbers {
            self.journal.note(format!("{verb} m{number}"));
            send(self.processes.get_mut(number).expect("it is configured"));
        }
    }

    /// The process ends as soon as it writes to a file.
    pub(super) fn fail_next_write(&self, number: u16) {
        self.journal.note(format!("fail the next write of m{number}"));
        for resource in [Resource::Core, Resource::Fsize] {
            let nothing = Rlimit { current: Some(0), maximum: Some(0) };
            prlimit(Some(self.pid(number)), resource, nothing).expect("it is a child");
        }
    }

    pub(super) fn has_ended(&self, number: u16) -> bool {
        let ended = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        !matches!(waitid(WaitId::Pid(self.pid(number)), ended), Ok(None))
    }

    fn pid(&self, number: u16) -> Pid {
        Pid::from_raw(self.processes[&number].process().id().cast_signed()).expect("it is not 0")
    }

    /// The log of the last run.
    pub(super) fn log(&self, number: u16) -> String {
        self.processes[&number].log()
    }

    pub(super) fn is_reachable(&self, number: u16) -> bool {
        self.processes[&number].is_serving() && !self.isolated.contains(&number)
    }

    /// Asks for `/readyz` or `/livez`. The error has the reason that the member gives.
    pub(super) fn probe(&self, number: u16, path: &str) -> Result<(), String> {
        let socket = TcpStream::connect(address(&self.ports, number, Port::Probes));
        let response = socket.and_then(|socket| {
            socket.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
            http1::exchange(socket, &http1::request(&format!("GET {path}"), "", ""))
        });
        match response {
            Ok(response) if response.status == 200 => Ok(()),
            Ok(response) => Err(format!("{path} of m{number}: {:?}", response.body)),
            Err(error) => Err(format!("{path} of m{number}: {error}")),
        }
    }

    /// Closes the peer connections between these machines and all others. Clients still reach them.
    pub(super) fn isolate(&mut self, numbers: &[u16]) {
        let others: Vec<u16> = (1..=SPARE).filter(|other| !numbers.contains(other)).collect();
        self.cut(Fault::Reset, numbers, &others);
        self.isolated = numbers.to_vec();
    }

    pub(super) fn cut(&self, fault: Fault, from: &[u16], to: &[u16]) {
        self.journal.note(format!("cut from {from:?} to {to:?}: {fault:?}"));
        let directions = |&from| to.iter().map(move |&to| Direction { from, to });
        self.network.set_faults(fault, from.iter().flat_map(directions));
    }

    pub(super) fn heal(&mut self) {
        self.journal.note("heal the network");
        self.network.heal();
        self.isolated.clear();
    }

    /// Keeps the directory, saves the logs in it, and returns their ends.
    pub(super) fn keep_files(&mut self) -> String {
        self.folder.disable_cleanup(true);
        // The drill has failed already.
        let save = |name: &str, text: &str| drop(std::fs::write(self.folder().join(name), text));
        save("steps.log", &self.journal.text());
        let ends = self.processes.iter().map(|(number, member)| {
            let log = member.whole_log();
            save(&format!("m{number}.log"), &log);
            let lines: Vec<&str> = log.lines().collect();
            let end = &lines[lines.len().saturating_sub(REPORTED_LINES)..];
            format!("--- the log of m{number}\n{}", end.join("\n"))
        });
        ends.collect::<Vec<_>>().join("\n")
    }
}
