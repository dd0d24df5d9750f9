//! Each visitor tries each way into each keyspace, of each kind of installation.
//!
//! ```text
//! deployments × visitors × entrances × ways ─▶ has it read a secret, or written a key?
//!                                              ═ its access in the table
//! ```
//!
//! The rightful visitors are rows of the same table, and send the same requests. So a request that
//! is merely malformed fails the test. The sandbox lets all members keep their default addresses.

mod deployments;
mod visitor;
mod ways;

use testkit::block_on;

use super::sandbox::in_sandbox;
use Access::{All, Nothing, Read};
use deployments::{Deployment, LOCAL, PUBLIC};
use visitor::{Page, Visitor};
use ways::Way;

const KEYSPACES: [&str; 3] = ["default", "shop", "new"];

/// A keyspace, selected by its header or by its port.
#[derive(Clone, Copy, Debug)]
struct Entrance {
    /// In [`KEYSPACES`].
    keyspace_index: usize,
    port_offset: u16,
}

const ENTRANCES: [Entrance; 5] = [
    Entrance { keyspace_index: 0, port_offset: 0 },
    Entrance { keyspace_index: 1, port_offset: 0 },
    Entrance { keyspace_index: 1, port_offset: 100 },
    Entrance { keyspace_index: 2, port_offset: 0 },
    Entrance { keyspace_index: 2, port_offset: 200 },
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Access {
    Nothing,
    Read,
    All,
}

/// Who the visitor is, what it sends, and its access to each of the [`KEYSPACES`].
type Row = (&'static str, Visitor, [Access; 3]);
type Table = fn(&Deployment) -> Vec<Row>;

#[test]
fn strangers_neither_read_nor_write_on_any_way_in() {
    in_sandbox(|| {
        std::fs::write("hosts", "127.0.0.1 localhost\n").expect("write a file");

        let mut faults = count_faults(&Deployment::default_member(), without_authentication);
        faults += count_faults(&Deployment::image(), without_authentication);
        faults += count_faults(&Deployment::with_authentication(), with_passwords);

        let mut from_setup = Deployment::from_setup();
        faults += count_faults(&from_setup, with_certificates);
        from_setup.lose_data();
        faults += count_faults(&from_setup, with_certificates);
        drop(from_setup);

        faults += count_faults(&Deployment::chart(), with_passwords);
        assert_eq!(faults, 0, "they are listed above");
    });
}

fn without_authentication(_: &Deployment) -> Vec<Row> {
    let local = Visitor::at(LOCAL);
    vec![
        ("a program on the same machine", local.clone(), [All, All, All]),
        ("a page of the member", local.on(Page::Own), [All, All, All]),
        ("a page of another site", local.on(Page::OtherSite), [Nothing; 3]),
        ("a page with a rebound name", local.on(Page::Rebound), [Nothing; 3]),
        ("another machine", Visitor::at(PUBLIC), [Nothing; 3]),
    ]
}

/// `shop` has authentication, and `new` has none yet.
fn with_passwords(deployment: &Deployment) -> Vec<Row> {
    let anybody = Visitor::at(deployment.address);
    let user = |keyspace, name| anybody.with_token(deployment.log_in(keyspace, name));
    let root = user("default", "root");
    vec![
        ("the root of default", root.clone(), [All, Read, All]),
        ("the root of a tenant", user("shop", "root"), [Nothing, All, Nothing]),
        ("a user of default", user("default", "ada"), [Nothing; 3]),
        ("a client without a login", anybody.clone(), [Nothing; 3]),
        ("a client with a false token", anybody.with_token("false".to_owned()), [Nothing; 3]),
        ("a page of another site, as root", root.on(Page::OtherSite), [Nothing; 3]),
        ("a page with a rebound name, as root", root.on(Page::Rebound), [Nothing; 3]),
    ]
}

/// No tenant has authentication, and the certificate `shop` is registered with its tenant.
fn with_certificates(deployment: &Deployment) -> Vec<Row> {
    let anybody = Visitor::at(deployment.address).with_tls(None);
    let [root, shop, app] = ["root", "shop", "app"].map(|name| anybody.with_tls(Some(name)));
    vec![
        ("the certificate root", root.clone(), [All, All, All]),
        ("the certificate of a tenant", shop.clone(), [Nothing, All, Nothing]),
        ("a page of the member, as a tenant", shop.on(Page::Own), [Nothing, All, Nothing]),
        ("the certificate of an application", app, [Nothing; 3]),
        ("a client without a certificate", anybody, [Nothing; 3]),
        ("a page of another site, as root", root.on(Page::OtherSite), [Nothing; 3]),
        ("a page of another site, as a tenant", shop.on(Page::OtherSite), [Nothing; 3]),
    ]
}

/// Prints each attempt that ends otherwise than the table says.
fn count_faults(deployment: &Deployment, table: Table) -> usize {
    let rows = table(deployment);
    let mut faults = 0;

    for entrance in ENTRANCES {
        let index = entrance.keyspace_index;
        let (_, owner, _) =
            rows.iter().find(|(.., access)| access[index] == All).expect("an owner");
        ways::store_secret(owner, entrance);

        for (who, visitor, access) in &rows {
            for way in Way::ALL.into_iter().filter(|way| way.exists_for(visitor, entrance)) {
                let expected = access[index].min(way.access_max(deployment, visitor, entrance));
                let (found, response) = block_on(way.attempt(deployment, visitor, owner, entrance));

                if found != expected {
                    faults += 1;
                    eprintln!("{}: {who}, by {way:?} at {entrance:?}", deployment.name);
                    eprintln!("{found:?} instead of {expected:?}: {response:.600}\n");
                }
            }
        }
    }

    deployment.check_monitoring();
    faults
}
