//! Programs that know only the JSON gateway: the Python packages `etcd3gw` and `tooz` run their own tests against
//! MetaStore, without a change. `compat/gateway/tests.txt` has the results.

use std::process::Command;
use std::time::Instant;

use compat::process::Server;
use testkit::programs::{self, checkout};
use testkit::{Follow, PATIENCE, Running};

use crate::clients::difference;

#[test]
fn python_clients_of_the_gateway_pass_their_own_tests() {
    let Some(program) = programs::built("compat/gateway/build", &[]) else { return };
    let list = std::fs::read_to_string(checkout().join("compat/gateway/tests.txt"));
    let list = list.expect("the list is part of the checkout");
    let tests = list.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let (slow, expected): (Vec<&str>, Vec<&str>) =
        tests.partition(|line| line.ends_with(" pass slowly"));
    let expected: Vec<String> = expected.into_iter().map(str::to_owned).collect();

    let member = Server::start(&programs::subject(), &[]).expect("the server starts");
    let mut command = Command::new(program);
    command.arg(member.address.to_string()).arg("--without");
    command.args(slow.iter().filter_map(|line| line.split(' ').next()));
    let tests = Running::start(&mut command, Follow::Stdout).expect("the tests start");
    let mut actual = Vec::new();
    while let Some(line) = tests.next_line(Instant::now() + 2 * PATIENCE) {
        actual.push(line);
    }
    if let Some(difference) = difference(&expected, &actual) {
        panic!("another result than in compat/gateway/tests.txt:\n{difference}");
    }
}
