//! Plays the compose file: Compose validates and expands it, and runc runs each service in a network namespace.

use std::fs;
use std::process::Command;

use serde_json::{Value, json};
use testkit::READY;
use testkit::finished::run;
use testkit::programs::{checkout, skipped};

use super::bundle::{Image, exec, stop};
use super::network::Namespace;
use crate::container::Container;

const MEMBERS: [&str; 3] = ["m1", "m2", "m3"];
const HOSTS: [(&str, &str); 4] =
    [("m1", "10.0.0.1"), ("m2", "10.0.0.2"), ("m3", "10.0.0.3"), ("apply", "10.0.0.4")];

#[test]
fn the_cluster_forms_survives_a_lost_volume_and_is_resized() {
    let file = fs::read_to_string(checkout().join("deploy/container/compose.yaml")).expect("read");
    let Some(three) = services(&file) else { return };
    let one = services(&file.replace(",m2=http://m2:2380,m3=http://m3:2380", ""));
    let (Some(one), Some(image)) = (one, Image::assemble()) else { return };
    let bridge = Namespace::with_bridge();
    let project = Project { image, namespaces: HOSTS.map(|(_, address)| bridge.attach(address)) };

    let early = project.start(&three, "m1");
    early.process.wait_for_line("this process waits");
    stop(early);
    let [m1, m2, m3] = project.up(&three, MEMBERS);
    exec(&m1, "metastorectl put order 17");
    stop(m2);
    fs::remove_dir_all(project.image.volume("m2")).expect("delete the volume");
    let [m2] = project.up(&three, ["m2"]);
    assert_serves(&m2, 3);

    project.apply(&one);
    for removed in [&m2, &m3] {
        removed.process.wait_for_line("its member was removed");
    }
    [m1, m2, m3].into_iter().for_each(stop);
    let [m1] = project.up(&one, ["m1"]);
    assert_serves(&m1, 1);

    project.apply(&three);
    stop(m1);
    for member in &project.up(&three, MEMBERS) {
        assert_serves(member, 3);
    }
}

fn assert_serves(member: &Container, member_count: usize) {
    assert_eq!(exec(member, "metastorectl get order"), "order\n17\n");
    let list = exec(member, "metastorectl member list");
    assert_eq!(list.lines().count(), member_count, "{list}");
    assert!(list.lines().all(|line| line.ends_with("false")), "a learner: {list}");
}

/// `None` means that the test is skipped.
fn services(file: &str) -> Option<Value> {
    let compose = |program: &str, arguments: &str, input: &str| {
        let line = format!("{program} {arguments}");
        run(Command::new("env").args(line.split(' ')), input.as_bytes()).expect("env starts")
    };
    // Version 1 has no such option.
    let is_usable = |program: &&str| compose(program, "version --format=json", "").code == Some(0);
    let Some(program) = ["docker-compose", "docker compose"].into_iter().find(is_usable) else {
        return skipped("there is no Compose 2 or later (conda-forge: docker-compose)");
    };
    let parsed = compose(program, "-f - --profile apply config --format=json", file);
    assert_eq!(parsed.code, Some(0), "{}", String::from_utf8_lossy(&parsed.stderr));
    Some(serde_json::from_slice::<Value>(&parsed.stdout).expect("JSON")["services"].take())
}

struct Project {
    image: Image,
    /// In the order of [`HOSTS`].
    namespaces: [Namespace; 4],
}

impl Project {
    /// `docker compose up --wait`
    fn up<const N: usize>(&self, services: &Value, names: [&str; N]) -> [Container; N] {
        let members = names.map(|name| self.start(services, name));
        for member in &members {
            member.process.wait_for_line(READY);
        }
        for (name, member) in names.into_iter().zip(&members) {
            let check = words(&services[name]["healthcheck"]["test"]).join(" ");
            exec(member, check.strip_prefix("CMD ").expect("it needs no shell"));
        }
        members
    }

    /// `docker compose run apply`
    fn apply(&self, services: &Value) {
        let mut apply = self.start(services, "apply");
        let code = apply.process.wait().and_then(|status| status.code());
        assert_eq!(code, Some(0), "{}", apply.process.log());
    }

    fn start(&self, services: &Value, name: &str) -> Container {
        let (service, bundle) = (&services[name], self.image.bundle());
        let restrictions = json!([service["user"], service["read_only"], service["cap_drop"]]);
        assert_eq!(restrictions, json!(["65532:65532", true, ["ALL"]]));
        let index = HOSTS.iter().position(|(host, _)| *host == name).expect("a service");
        bundle.restrict(65532).network(&self.namespaces[index].path());
        for (key, value) in service["environment"].as_object().into_iter().flatten() {
            bundle.variable(key, text(value));
        }
        for volume in service["volumes"].as_array().into_iter().flatten() {
            bundle.volume(text(&volume["source"]), text(&volume["target"]));
        }
        let hosts = HOSTS.map(|(host, address)| format!("{address} {host}\n")).concat();
        fs::write(bundle.file("/etc/hosts"), hosts).expect("write the names");
        bundle.command(words(&service["command"])).start()
    }
}

fn words(list: &Value) -> Vec<&str> {
    list.as_array().expect("a list").iter().map(text).collect()
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a string")
}
