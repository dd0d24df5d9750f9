//! A member, and `metastorectl` for it.

use std::path::PathBuf;
use std::process::Command;

use compat::process::Server;
use testkit::finished::run;
use testkit::programs::{metastore, metastorectl};
use testkit::{Follow, Running};

use crate::ctl::binaries;

/// A member, and `metastorectl` for it.
pub(crate) struct Member {
    pub(crate) server: Server,
    program: PathBuf,
}

impl Member {
    /// A member of MetaStore, and one of etcd if Go is installed.
    pub(crate) fn each() -> impl Iterator<Item = Member> {
        let etcd = binaries::reference().map(|binaries| binaries.subject);
        [metastore().to_owned()].into_iter().chain(etcd).map(|server| {
            // Passwords are checked with low priority, which takes long on a busy machine.
            let server = Server::start(&server, &["--bcrypt-cost=4".into()]).expect("a member");
            Member { server, program: metastorectl().into() }
        })
    }

    pub(crate) fn command(&self, line: &str) -> Command {
        let mut command = Command::new(&self.program);
        command.env_clear().env("ETCDCTL_ENDPOINTS", self.server.address.to_string());
        command.env("ETCDCTL_COMMAND_TIMEOUT", "30s").args(line.split(' '));
        command
    }

    /// The output, and the first line of an error.
    pub(crate) fn run_with(&self, line: &str, stdin: &str) -> String {
        let finished = run(&mut self.command(line), stdin.as_bytes()).expect("it starts");
        let errors = String::from_utf8_lossy(&finished.stderr);
        let error = errors.lines().next().map(|line| format!("{line}\n")).unwrap_or_default();
        String::from_utf8_lossy(&finished.stdout).into_owned() + &error
    }

    pub(crate) fn run(&self, line: &str) -> String {
        self.run_with(line, "")
    }

    /// The output on a terminal, which `script` provides. It does not echo the input, which would appear anywhere in the output.
    pub(crate) fn run_on_terminal(&self, line: &str, stdin: &str) -> String {
        let mut command = Command::new("script");
        let program = self.program.display();
        command.args(["--echo=never", "-qec", &format!("{program} {line}"), "/dev/null"]);
        command.env_remove("NO_COLOR");
        command.env("ETCDCTL_ENDPOINTS", self.server.address.to_string());
        let finished = run(&mut command, stdin.as_bytes()).expect("script is installed");
        String::from_utf8_lossy(&finished.stdout).into_owned()
    }

    pub(crate) fn start_in_background(&self, line: &str) -> Running {
        Running::start(&mut self.command(line), Follow::Stdout).expect("it starts")
    }
}
