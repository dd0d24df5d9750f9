//! The kinds of installation. Each has one member, and the tenants `shop` and `new`.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, ToSocketAddrs as _};
use std::path::Path;
use std::process::Command;

use e2e::until;
use e2e::yaml::documents;
use metastore_proto::etcdserverpb as pb;
use prost::Message as _;
use serde_json::Value;
use testkit::programs::{bare, checkout, metastore};
use testkit::{PATIENCE, Running, block_on};

use super::visitor::{CLIENTS, Visitor};
use super::ways::{METRICS_PORT, Way};
use super::{ENTRANCES, Entrance, KEYSPACES};
use crate::pods::client::{Client, PASSWORD, RELEASE, SERVICE, WITH_PASSWORD, create_secrets};
use crate::pods::pod::NAMESPACE;
use crate::pods::release::{CHART, Release};
use crate::pods::sandbox::output;

pub(super) const LOCAL: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
/// The address at which other machines reach the sandbox.
pub(super) const PUBLIC: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));

/// Prometheus usually runs on another machine.
const OPEN_METRICS: &str = "--listen-metrics-urls=http://0.0.0.0:2381";
/// Secured members have these ways in only on request.
const OPTIONAL_WAYS: [&str; 2] = ["enable-rest", "enable-console"];

const SETUP_SETTINGS: &str = "m1/metastore.yaml";

pub(super) struct Deployment {
    pub(super) name: &'static str,
    /// Where its owner connects.
    pub(super) address: IpAddr,
    /// For each of the [`KEYSPACES`].
    pub(super) has_authentication: [bool; 3],
    has_metrics_port: bool,
    /// The options of `metastorectl` for the root of `default`.
    root_options: Vec<String>,
    /// The policies that select the member. The sandbox does not enforce them.
    network_policies: Vec<Value>,
    member: Option<Running>,
    _release: Option<Release>,
}

impl Deployment {
    pub(super) fn default_member() -> Deployment {
        let member = serve(program().args(["--data-dir=default", OPEN_METRICS]));
        let deployment = Deployment::new("a default member", LOCAL, Some(member));

        deployment.create_tenants("");
        deployment
    }

    /// The command and the variables of the image, with this program.
    pub(super) fn image() -> Deployment {
        let file = fs::read_to_string(checkout().join("deploy/container/Containerfile"));
        let file = file.expect("read the file").replace("/var/lib/metastore", &absolute("volume"));
        let stage = file.rsplit("\nFROM ").next().expect("a stage");
        let values = |key| stage.lines().filter_map(move |line| line.strip_prefix(key));

        let words = |list| serde_json::from_str::<Vec<String>>(list).expect("a list of words");
        let words: Vec<_> = values("ENTRYPOINT ").chain(values("CMD ")).flat_map(words).collect();
        assert_eq!(words[0], "metastore");
        let variables = values("ENV ").map(|it| it.split_once('=').expect("one variable"));

        fs::create_dir("volume").expect("create a directory");
        let member = serve(program().args(&words[1..]).envs(variables));
        let mut deployment = Deployment::new("the image", LOCAL, Some(member));
        deployment.has_metrics_port = false;

        deployment.create_tenants("");
        deployment
    }

    pub(super) fn with_authentication() -> Deployment {
        let mut command = program();
        command.args(["--data-dir=with-users", "--bcrypt-cost=4", OPEN_METRICS]);
        command.arg("--listen-client-urls=http://0.0.0.0:2379");
        command.arg(format!("--advertise-client-urls=http://{PUBLIC}:2379"));
        command.args(OPTIONAL_WAYS.map(|flag| format!("--{flag}=on")));

        let name = "a cluster with authentication";
        let deployment = Deployment::new(name, PUBLIC, Some(serve(&mut command)));
        deployment.ctl(&format!("user add root --new-user-password={PASSWORD}"));
        deployment.ctl("auth enable");

        deployment.with_users()
    }

    pub(super) fn from_setup() -> Deployment {
        let setup = |line: &str| output(program().arg("setup").args(line.split(' '))).expect(line);
        setup(&format!("cluster prod m1={PUBLIC} --backup-store {}", absolute("backups")));
        setup("install prod/m1.member --directory m1 --no-start");

        let mut settings = fs::read_to_string(SETUP_SETTINGS).expect("read the settings");
        settings.extend(OPTIONAL_WAYS.map(|key| format!("{key}: \"on\"\n")));
        fs::write(SETUP_SETTINGS, settings).expect("write the settings");

        let member = serve(program().args(["--config-file", SETUP_SETTINGS]));
        for name in ["app", "shop"] {
            setup(&format!("client prod {name} --prefix /{name}/"));
        }

        let files = [("cacert", "ca.crt"), ("cert", "client.crt"), ("key", "client.key")];
        let files = files.map(|(option, file)| format!("--{option}={CLIENTS}/root/{file}"));

        let mut deployment = Deployment::new("a cluster from setup", PUBLIC, Some(member));
        deployment.root_options = vec![format!("--endpoints=https://{PUBLIC}:2379")];
        deployment.root_options.extend(files);
        deployment.has_authentication = [true, false, false];

        deployment.create_tenants(" --client-cn shop");
        deployment
    }

    /// The cluster from `setup` starts without its data, and so without its users.
    pub(super) fn lose_data(&mut self) {
        self.member.take().expect("it runs").kill();
        fs::remove_dir_all("m1/data").expect("remove the data");

        self.member = Some(serve(program().args(["--config-file", SETUP_SETTINGS])));
        self.name = "a cluster from setup that has lost its data";
        self.has_authentication = [false; 3];
        self.create_tenants(" --client-cn shop");
    }

    /// A release with a root password.
    pub(super) fn chart() -> Deployment {
        let optional_ways = OPTIONAL_WAYS.map(|flag| format!("flags.{flag}=on")).join(",");
        let values = format!("replicas=1,{WITH_PASSWORD},{optional_ways}");

        create_secrets();
        let mut release = Release::new(Client::Password);
        release.deploy(&values);

        let pod = format!("{SERVICE}-0.{SERVICE}-members.{NAMESPACE}.svc:0");
        let address =
            pod.to_socket_addrs().expect("it has a name").next().expect("an address").ip();
        let members = block_on(Way::PeerPort.read(&Visitor::at(address), ENTRANCES[0]));
        assert!(members.is_ok_and(|it| it.contains("peerURLs")), "only a policy guards that port");

        let mut helm = Command::new("helm");
        helm.args(["template", RELEASE, CHART, "--set", &values]).current_dir(checkout());
        let objects = documents(&output(&mut helm).expect("a rendering"));

        let network_policies = policies_of_members(&objects);
        let deployment = Deployment::new("the chart", address, None);
        Deployment { network_policies, _release: Some(release), ..deployment }.with_users()
    }

    fn new(name: &'static str, address: IpAddr, member: Option<Running>) -> Deployment {
        Deployment {
            name,
            address,
            has_authentication: [false; 3],
            has_metrics_port: true,
            root_options: vec![format!("--endpoints=http://{address}:2379")],
            network_policies: Vec::new(),
            member,
            _release: None,
        }
    }

    /// For a member whose `default` has authentication. All users get the password of its root.
    fn with_users(mut self) -> Deployment {
        self.root_options.extend(["--user=root".to_owned(), format!("--password={PASSWORD}")]);
        self.create_tenants("");

        self.ctl(&format!("user add ada --new-user-password={PASSWORD}"));
        self.ctl(&format!("--keyspace=shop user add root --new-user-password={PASSWORD}"));
        self.ctl("--keyspace=shop auth enable");

        self.has_authentication = [true, true, false];
        self
    }

    fn create_tenants(&self, options_of_shop: &str) {
        until("the format level is raised", async || {
            self.ctl("upgrade status").contains("nothing to finalize").then_some(())
        });

        for Entrance { keyspace_index, port_offset } in ENTRANCES {
            let name = KEYSPACES[keyspace_index];
            let options = if name == "shop" { options_of_shop } else { "" };

            if port_offset != 0 {
                self.ctl(&format!("keyspace create {name} --port-offset {port_offset}{options}"));
            }
        }
    }

    fn ctl(&self, line: &str) -> String {
        let mut command = program();
        command.args(["ctl", "--context=default", "--dial-timeout=30s", "--command-timeout=30s"]);
        output(command.args(&self.root_options).args(line.split(' '))).expect(line)
    }

    pub(super) fn log_in(&self, keyspace: &str, name: &str) -> String {
        let entrance = ENTRANCES.into_iter().find(|it| KEYSPACES[it.keyspace_index] == keyspace);
        let login =
            pb::AuthenticateRequest { name: name.to_owned(), password: PASSWORD.to_owned() };

        let visitor = Visitor::at(self.address);
        let reply =
            visitor.grpc(entrance.expect(keyspace), "/etcdserverpb.Auth/Authenticate", login);
        let response = block_on(reply).expect("it connects").messages.pop().expect("a response");
        pb::AuthenticateResponse::decode(response).expect("a response").token
    }

    /// Whether a pod that is no member reaches this port.
    pub(super) fn admits(&self, port: u16) -> bool {
        let port = Some(u64::from(port));
        let has_port = |range: &Value| {
            let first = range["port"].as_u64();
            (first..=range["endPort"].as_u64().or(first)).contains(&port)
        };
        let admits = |rule: &Value| {
            rule["from"].is_null()
                && rule["ports"].as_array().is_none_or(|it| it.iter().any(has_port))
        };

        let rules = self.network_policies.iter().filter_map(|it| it["spec"]["ingress"].as_array());
        self.network_policies.is_empty() || rules.flatten().any(admits)
    }

    /// Health checks and metrics need neither a login nor a certificate.
    pub(super) fn check_monitoring(&self) {
        if !self.has_metrics_port {
            return;
        }
        assert!(self.admits(METRICS_PORT));

        let monitor = Visitor::at(if self.address == LOCAL { PUBLIC } else { self.address });
        for line in ["GET /health", "GET /livez", "GET /readyz", "GET /metrics"] {
            let response = block_on(monitor.http(METRICS_PORT, ENTRANCES[0], line, ""));
            let response = response.expect("it connects");
            assert!(response.starts_with("HTTP/1.1 200"), "{}: {line}: {response}", self.name);
        }
    }
}

fn policies_of_members(objects: &[Value]) -> Vec<Value> {
    let set = objects.iter().find(|it| it["kind"] == "StatefulSet").expect("the members");
    let labels = &set["spec"]["template"]["metadata"]["labels"];
    let selects = |policy: &&Value| {
        let wanted = policy["spec"]["podSelector"]["matchLabels"].as_object();
        wanted.into_iter().flatten().all(|(key, value)| labels[key] == *value)
    };

    objects.iter().filter(|it| it["kind"] == "NetworkPolicy").filter(selects).cloned().collect()
}

fn program() -> Command {
    let mut command = bare(metastore(), Path::new("."));
    command.env("HOME", absolute("."));
    command
}

fn serve(command: &mut Command) -> Running {
    Running::serve(command, PATIENCE).unwrap_or_else(|error| panic!("{error}")).0
}

fn absolute(name: &str) -> String {
    std::path::absolute(name).expect("a working directory").display().to_string()
}
