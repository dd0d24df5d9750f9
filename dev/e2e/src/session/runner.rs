//! Runs a session against one server, with one member or three, and records the output.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Instant;

use compat::process::{End, Server, peer_url};
use testkit::finished::run;
use testkit::ports::PortBlock;
use testkit::{Follow, PATIENCE, Running};

use crate::binaries::Binaries;
use crate::session::normalise::Names;
use crate::session::script::{Action, Step};
use crate::session::transcript::lines_of;

/// The highest number of a member, which may join a cluster of three.
const MEMBER_MAX: u16 = 4;

/// Starts the server, runs the steps and returns the transcript. The members of a cluster use these ports.
pub fn run_session(
    binaries: &Binaries,
    server: &Path,
    more_flags: &[String],
    steps: &[Step],
    ports: &Arc<PortBlock>,
) -> Vec<String> {
    // Each command with a user checks a password.
    let cheap_logins = ["--bcrypt-cost=4".to_owned()];
    let all = |flags: &[String]| [&cheap_logins, flags, more_flags].concat();
    let (flags, members, steps) = match steps.split_first() {
        Some((Step { action: Action::Cluster(flags), .. }, rest)) => {
            (all(flags), Server::start_cluster(server, &all(flags), ports), rest)
        }
        Some((Step { action: Action::Start(flags), .. }, rest)) => {
            (all(flags), Server::start(server, &all(flags)).map(|member| vec![member]), rest)
        }
        _ => (all(&[]), Server::start(server, &all(&[])).map(|member| vec![member]), steps),
    };
    let members = members.unwrap_or_else(|error| panic!("{error:#}"));
    let mut runner = Runner {
        binaries,
        server,
        flags,
        ports,
        names: Names { endpoint: members[0].address.to_string(), ..Names::default() },
        members: (1..).zip(members).collect(),
        has_added: false,
        background: BTreeMap::new(),
        lines: Vec::new(),
    };
    if runner.members.len() > 1 {
        runner.name_members();
        runner.lead(1);
    }
    for step in steps {
        runner.lines.push(format!("> {}", step.line));
        runner.step(&step.action);
    }
    runner.lines
}

struct Runner<'a> {
    binaries: &'a Binaries,
    server: &'a Path,
    flags: Vec<String>,
    ports: &'a Arc<PortBlock>,
    /// The members by their numbers, which count from 1. Stopped ones are included.
    members: BTreeMap<u16, Server>,
    names: Names,
    /// The cluster has a member with a random id.
    has_added: bool,
    background: BTreeMap<String, Running>,
    lines: Vec<String>,
}

impl Runner<'_> {
    fn step(&mut self, action: &Action) {
        match action {
            Action::Start(_) | Action::Cluster(_) => {
                unreachable!("the parser accepts flags in the first step only")
            }
            Action::Run { words, stdin, name } => self.run(words, stdin, name.as_deref()),
            Action::Background { name, words, stdin } => self.start(name, words, stdin),
            Action::Say { name, text } => {
                let text = self.names.expand(text);
                self.background
                    .get_mut(name)
                    .expect("a session starts a command before it sends lines")
                    .send_line(&text);
            }
            Action::Await { name, lines } => self.wait(name, *lines),
            Action::Restart(member) => {
                self.member(*member).restart(End::Graceful).expect("the member restarts");
            }
            Action::Crash(member) => {
                self.member(*member).restart(End::Killed).expect("the member starts again");
            }
            Action::Stop(member) => {
                self.member(*member).stop(End::Graceful).expect("the member stops");
            }
            Action::Lead(member) => self.lead(*member),
            Action::Join(member) => self.join(*member),
            Action::Gone(member) => {
                assert!(self.member(*member).wait(), "member {member} has not ended");
                self.members.remove(member);
            }
        }
    }

    fn member(&mut self, number: u16) -> &mut Server {
        self.members.get_mut(&number).expect("a session uses members that it has started")
    }

    fn run(&mut self, words: &[String], stdin: &str, name: Option<&str>) {
        let stdin = self.names.expand(stdin);
        let finished = run(&mut self.etcdctl(words), stdin.as_bytes()).expect("etcdctl starts");
        if let Some(name) = name {
            let output = String::from_utf8_lossy(&finished.stdout);
            if !self.names.learn(name, &output) {
                self.lines.push("no id in the output".to_owned());
            }
            self.has_added |= words.iter().any(|word| word == "member");
        }
        let is_protobuf = words.iter().any(|word| word.contains("protobuf"));
        let mut lines = lines_of(&finished, &self.names, is_protobuf);
        if self.is_unordered(words) {
            lines.sort();
        }
        self.lines.extend(lines);
    }

    /// Whether the order of the lines differs between two runs of etcd.
    fn is_unordered(&self, words: &[String]) -> bool {
        let has = |wanted: &str| words.iter().any(|word| word == wanted);
        // Members are sorted by id, and the id of an added one depends on the time. etcdctl prints the health of members
        // in the order of their answers.
        has("health") || self.has_added && (has("--cluster") || has("member") && has("list"))
    }

    fn start(&mut self, name: &str, words: &[String], stdin: &str) {
        let mut running =
            Running::start(&mut self.etcdctl(words), Follow::Stdout).expect("etcdctl starts");
        for line in stdin.lines() {
            running.send_line(line);
        }
        let before = self.background.insert(name.to_owned(), running);
        assert!(before.is_none(), "two background commands are called {name}");
    }

    fn wait(&mut self, name: &str, lines: usize) {
        let running = self.background.get(name).expect("a session starts before it waits");
        let deadline = Instant::now() + PATIENCE;
        for _ in 0..lines {
            match running.next_line(deadline) {
                Some(line) => self.lines.push(self.names.normalise(&line)),
                None => return self.lines.push("no further line".to_owned()),
            }
        }
    }

    /// Gives names to the ids and peer URLs of the members.
    fn name_members(&mut self) {
        let list = self.succeed(&["member", "list"]);
        for line in list.lines() {
            let columns: Vec<&str> = line.split(", ").collect();
            let [id, _, name, ..] = columns[..] else { panic!("not a member: {line}") };
            self.names.variables.push((name.to_uppercase(), id.to_owned()));
        }
        for number in 1..=MEMBER_MAX {
            let url = peer_url(number - 1, self.ports);
            self.names.variables.push((format!("PEER{number}"), url));
        }
    }

    /// Gives the leadership to a member, and waits until all running members know it.
    fn lead(&mut self, number: u16) {
        self.succeed(&["@all", "move-leader", &format!("$M{number}")]);
        let numbers: Vec<u16> = self.members.keys().copied().collect();
        for number in numbers {
            self.succeed(&[&format!("@{number}"), "get", "leader"]);
        }
    }

    /// Starts a member that was added.
    fn join(&mut self, number: u16) {
        let others: Vec<u16> = self.members.keys().map(|number| number - 1).collect();
        let (server, flags, ports) = (self.server, &self.flags, self.ports);
        let member = Server::join_cluster(server, flags, ports, &others, number - 1);
        self.members.insert(number, member.unwrap_or_else(|error| panic!("{error:#}")));
    }

    /// Repeats a command until it succeeds, because the cluster may have no leader yet, and returns its output.
    fn succeed(&self, words: &[&str]) -> String {
        let words: Vec<String> = words.iter().map(|word| (*word).to_owned()).collect();
        let deadline = Instant::now() + PATIENCE;
        loop {
            let finished = run(&mut self.etcdctl(&words), b"").expect("etcdctl starts");
            if finished.code == Some(0) {
                return String::from_utf8_lossy(&finished.stdout).into_owned();
            }
            let errors = String::from_utf8_lossy(&finished.stderr);
            let transcript = self.lines.join("\n");
            assert!(Instant::now() < deadline, "{transcript}\n{words:?} fails: {errors}");
        }
    }

    /// An etcdctl command. A first word such as `@2` selects the member, and `@all` all of them.
    fn etcdctl(&self, words: &[String]) -> Command {
        let (to, words) = match words.split_first() {
            Some((first, rest)) if first.starts_with('@') => (&first[1..], rest),
            _ => ("1", words),
        };
        let members = self.members.iter();
        let selected = members.filter(|(number, _)| to == "all" || to == number.to_string());
        let selected: Vec<&Server> = selected.map(|(_, member)| member).collect();
        let folder = selected.first().expect("a session uses members that it has started").folder();
        let endpoints =
            selected.iter().map(|member| format!("{}{}", self.binaries.scheme, member.address));
        let mut command = Command::new(&self.binaries.etcdctl);
        command
            .current_dir(folder)
            .env_clear()
            .env("PATH", std::env::var_os("PATH").unwrap_or_default())
            .env("ETCDCTL_ENDPOINTS", endpoints.collect::<Vec<_>>().join(","))
            // Long enough for a busy machine.
            .env("ETCDCTL_COMMAND_TIMEOUT", "30s")
            // It also bounds the login.
            .env("ETCDCTL_DIAL_TIMEOUT", "30s")
            .args(words.iter().map(|word| self.names.expand(word)));
        command
    }
}
