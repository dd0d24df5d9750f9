//! Clusters in several regions, and what an operator does with them through `metastorectl`.

use std::path::Path;
use std::process::Command;

use e2e::until;
use serde_json::Value;
use testkit::finished::run;
use testkit::network::{Direction, Fault};
use testkit::programs::{bare, metastorectl};

use crate::cluster::members::{Cluster, Settings};

/// The output of a command, or else its error.
pub(crate) fn output(command: &mut Command) -> Result<String, String> {
    let finished = run(command, b"").expect("it starts");
    let text = String::from_utf8_lossy(&[finished.stdout, finished.stderr].concat()).into_owned();
    if finished.code == Some(0) { Ok(text) } else { Err(text) }
}

pub(crate) fn program_output(program: &Path, folder: &Path, line: &str) -> Result<String, String> {
    let mut command = bare(program, folder);
    if !line.contains("--command-timeout") {
        command.env("ETCDCTL_COMMAND_TIMEOUT", "30s");
    }
    output(command.args(line.split(' ')))
}

impl Cluster {
    /// The members of the first region are the voters, and the others standbys. Returns when all have published their regions.
    pub(crate) fn with_standbys(settings: Settings, regions: &[&'static str]) -> Cluster {
        let (voters, standbys): (Vec<_>, Vec<_>) =
            (1..).zip(regions).partition(|(_, region)| **region == regions[0]);
        let voters: Vec<u16> = voters.into_iter().map(|(number, _)| number).collect();
        let settings = Settings { has_network: true, regions: regions.to_vec(), ..settings };
        let mut cluster = Cluster::start_small(settings, &voters);
        standbys.into_iter().for_each(|(number, _)| cluster.add_standby(number));
        cluster.wait_for_regions();
        cluster
    }

    pub(crate) fn wait_for_regions(&self) {
        until("all members know all regions", async || {
            let is_known = |number: &u16| !self.roles(*number).contains("/ ");
            self.serving().iter().all(is_known).then_some(())
        });
    }

    /// Runs `metastorectl` with the endpoint of a member.
    pub(crate) fn ctl(&self, number: u16, line: &str) -> Result<String, String> {
        let line = format!("--endpoints={} {line}", self.client_address(number));
        program_output(metastorectl(), self.folder(), &line)
    }

    #[track_caller]
    pub(crate) fn ok(&self, number: u16, line: &str) -> String {
        self.ctl(number, line).unwrap_or_else(|error| panic!("{line} at m{number}: {error}"))
    }

    #[track_caller]
    pub(crate) fn fails(&self, number: u16, line: &str, part: &str) {
        let error = self.ctl(number, line).expect_err(line);
        assert!(error.contains(part), "{line} at m{number}: {error}");
    }

    /// Repeats a command until it succeeds with this in its output.
    pub(crate) fn eventually(&self, number: u16, line: &str, part: &str) -> String {
        let what = format!("{line} at m{number} prints {part}");
        until(&what, async || self.ctl(number, line).ok().filter(|text| text.contains(part)))
    }

    pub(crate) fn json(&self, number: u16, line: &str) -> Value {
        serde_json::from_str(&self.eventually(number, &format!("{line} -w json"), "{"))
            .expect("JSON")
    }

    /// As a member knows them: `m1/east voter, m2/west standby`.
    pub(crate) fn roles(&self, number: u16) -> String {
        let status: Value =
            serde_json::from_str(&self.ok(number, "region status -w json")).expect("JSON");
        let role = |member: &Value| {
            let [name, region, role] =
                ["name", "region", "role"].map(|field| member[field].as_str().expect("a text"));
            format!("{name}/{region} {role}")
        };
        let mut roles: Vec<String> =
            status["members"].as_array().expect("a list").iter().map(role).collect();
        roles.sort();
        roles.join(", ")
    }

    /// Lets no bytes pass between the two groups.
    pub(crate) fn cut(&self, fault: Fault, one: &[u16], other: &[u16]) {
        let pairs = one
            .iter()
            .flat_map(|one| other.iter().flat_map(|other| [(*one, *other), (*other, *one)]));
        self.network().set_faults(fault, pairs.map(|(from, to)| Direction { from, to }));
    }
}
