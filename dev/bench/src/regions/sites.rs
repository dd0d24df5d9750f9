//! A cluster whose members reach each other through a [`Network`]. They have numbers from 1 on, the voters first.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use tempfile::TempDir;
use testkit::finished::run;
use testkit::network::{Network, Place};
use testkit::ports::PortBlock;
use testkit::programs::bare;
use testkit::{Member, PATIENCE};

use crate::process::Program;

/// For clients, for other members, and of the proxy in front of that.
const PORTS_PER_MEMBER: u16 = 3;
/// The pause before a command is tried again.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Dropping it kills the members.
pub(super) struct Sites {
    members: Vec<Member>,
    pub(super) network: Network,
    program: Program,
    ports: PortBlock,
    folder: TempDir,
}

impl Sites {
    /// `voters` and `standbys` are their regions. `round_trip` is asked for two that differ.
    pub(super) fn start(
        program: &Program,
        folder: TempDir,
        voters: &[&str],
        standbys: &[&str],
        round_trip: impl Fn(&str, &str) -> Duration,
    ) -> Result<Sites> {
        let all: Vec<(u16, &str)> = (1..).zip(voters.iter().chain(standbys).copied()).collect();
        let ports = PortBlock::of(PORTS_PER_MEMBER * u16::try_from(all.len())?);
        let place = |number| Place {
            number,
            listening: ports.address(port(number, 1)),
            advertised: ports.address(port(number, 2)),
        };
        let network = Network::start(all.iter().map(|(number, _)| place(*number)).collect());
        for (one, region) in &all {
            for (other, remote) in all.iter().filter(|(_, remote)| remote != region) {
                network.set_round_trip(*one, *other, round_trip(region, remote));
            }
        }
        let mut sites =
            Sites { members: Vec::new(), network, program: program.clone(), ports, folder };
        let (voters, standbys) = all.split_at(voters.len());
        voters.iter().for_each(|(number, region)| sites.spawn(*number, region, voters, "new"));
        sites.members.iter_mut().for_each(Member::wait_until_ready);
        for (number, region) in standbys {
            sites.until(
                &format!("member add m{number} --standby --peer-urls={}", sites.peer_url(*number)),
                "added",
            )?;
            sites.spawn(*number, region, &all[..usize::from(*number)], "existing");
            sites.members.last_mut().into_iter().for_each(Member::wait_until_ready);
        }
        for (number, region) in &all {
            sites.until("region status", &format!(" {region} │   m{number} │"))?;
        }
        Ok(sites)
    }

    fn spawn(&mut self, number: u16, region: &str, listed: &[(u16, &str)], state: &str) {
        let listed: Vec<String> =
            listed.iter().map(|(it, _)| format!("m{it}={}", self.peer_url(*it))).collect();
        let setup = self.program.setup(&self.folder.path().join(format!("m{number}")));
        let mut member = setup
            .member_of(&format!("m{number}"), &listed.join(","))
            .ports(self.ports.port(port(number, 0)), self.ports.port(port(number, 1)))
            .advertise_peer_url(&self.peer_url(number))
            .flags([format!("--region={region}"), format!("--initial-cluster-state={state}")])
            .build();
        self.network.set_process(number, member.spawn());
        self.members.push(member);
    }

    fn peer_url(&self, number: u16) -> String {
        format!("http://{}", self.ports.address(port(number, 2)))
    }

    /// For clients.
    pub(super) fn address(&self, number: u16) -> SocketAddr {
        self.ports.address(port(number, 0))
    }

    /// `metastorectl` at the first member.
    pub(super) fn ctl(&self, line: &str) -> Command {
        // The path of the binary may be relative to the directory of the benchmark.
        let mut command = bare(self.program.binary(), Path::new("."));
        command.args(["ctl", "--endpoints", &self.address(1).to_string()]).args(line.split(' '));
        command
    }

    /// Repeats a command until it prints this.
    pub(super) fn until(&self, line: &str, part: &str) -> Result<()> {
        let begun = Instant::now();
        loop {
            let finished = run(&mut self.ctl(line), b"")?;
            if String::from_utf8_lossy(&finished.stdout).contains(part) {
                return Ok(());
            }
            ensure!(
                begun.elapsed() < PATIENCE,
                "{line}: {}",
                String::from_utf8_lossy(&finished.stderr)
            );
            std::thread::sleep(RETRY_PAUSE);
        }
    }
}

fn port(number: u16, purpose: u16) -> u16 {
    PORTS_PER_MEMBER * (number - 1) + purpose
}

pub(super) fn succeed(command: &mut Command) -> Result<()> {
    match run(command, b"")? {
        finished if finished.code == Some(0) => Ok(()),
        finished => bail!("{}", String::from_utf8_lossy(&finished.stderr)),
    }
}
