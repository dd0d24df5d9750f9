//! Network namespaces, in which members can have their default ports. None is connected to this machine's network.

use std::ffi::OsStr;
use std::path::PathBuf;
use std::process::Command;

use testkit::{Follow, Running};

use crate::container::succeed;

/// The process keeps the namespace alive.
pub(super) struct Namespace(Running);

impl Namespace {
    pub(super) fn new() -> Namespace {
        let mut unshare = Command::new("unshare");
        unshare.args(["--net", "sh", "-c", "ip link set lo up && echo up && exec cat"]);
        let process = Running::start(&mut unshare, Follow::Stdout).expect("start unshare");
        process.wait_for_line("up");
        Namespace(process)
    }

    pub(super) fn with_bridge() -> Namespace {
        let namespace = Namespace::new();
        namespace.ip("link add br0 up type bridge");
        namespace
    }

    /// A new namespace at the bridge of this one.
    pub(super) fn attach(&self, address: &str) -> Namespace {
        let other = Namespace::new();
        let id = other.0.id();
        self.ip(&format!("link add v{id} up master br0 type veth peer name eth0 netns {id}"));
        other.ip(&format!("address add {address}/24 dev eth0"));
        other.ip("link set eth0 up");
        other
    }

    pub(super) fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut nsenter = Command::new("nsenter");
        nsenter.arg(format!("--net={}", self.path().display())).arg(program);
        nsenter
    }

    pub(super) fn path(&self) -> PathBuf {
        format!("/proc/{}/ns/net", self.0.id()).into()
    }

    fn ip(&self, line: &str) {
        succeed(self.command("ip").args(line.split(' ')));
    }
}
