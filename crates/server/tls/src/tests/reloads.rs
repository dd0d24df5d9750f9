//! What a change of the files means for open connections, and for this member's next ones.

use std::time::Duration;

use futures_util::FutureExt as _;
use rcgen::{CertificateParams, ExtendedKeyUsagePurpose};
use rustls::pki_types::UnixTime;
use tokio::io::{AsyncReadExt as _, DuplexStream};

use super::*;
use crate::credentials::{Part, Role};
use crate::open_connections::OpenConnections;
use crate::own_certificates::OwnCertificates;

const HOSTS: [&str; 2] = ["localhost", "127.0.0.1"];

/// A member with the certificate `own`, which has the serial number 1.
struct Scene {
    folder: Folder,
    authority: Authority,
    config: Config,
    server: ServerTls,
    client: ClientTls,
}

impl Scene {
    fn new() -> Scene {
        let folder = Folder::new();
        let authority = Authority::new(folder.0.path(), "ca");
        authority.sign_with_serial("own", 1);
        authority.revoke("list", &[]);

        let flags = "--listen-peer-urls=https://127.0.0.1:1 \
            --initial-advertise-peer-urls=https://127.0.0.1:1 --peer-cert-file=@own.pem \
            --peer-key-file=@own.key --peer-trusted-ca-file=@ca.pem --peer-crl-file=@list.crl \
            --peer-cert-allowed-cn=own";
        let config = folder.config(flags);

        let server = ServerTls::new(&config.peer_tls).expect("valid").expect("it has files");
        let client = ClientTls::new(&config.peer_tls, &[]).expect("valid");
        Scene { folder, authority, config, server, client }
    }

    fn reload(&self) {
        for part in Part::all(&self.config.peer_tls) {
            self.server.read_again(&part).and(self.client.read_again(&part)).expect("valid");
        }
    }

    async fn connect(&self) -> (Accepted<DuplexStream>, ClientStream<DuplexStream>) {
        let (near, far) = tokio::io::duplex(1 << 16);
        let name = ServerName::try_from("localhost").expect("a name");
        let ends = tokio::try_join!(self.server.accept(far, None), self.client.connect(name, near));
        ends.expect("both accept the other one")
    }

    fn is_rejected(&self, own: &mut OwnCertificates, now: UnixTime) -> bool {
        self.reload();
        let client = self.client.credentials().expect("it has read its files");
        own.verify(&self.server.credentials(), &client, now);

        let rejected =
            Part::all(&self.config.peer_tls).into_iter().filter(|it| own.is_rejected(it));
        let flags: Vec<_> = rejected.map(|part| part.flag(&self.config.peer_tls)).collect();
        assert!(flags.iter().all(|flag| *flag == "cert-file"), "{flags:?}");
        !flags.is_empty()
    }

    fn renew(&self, change: impl FnOnce(&mut CertificateParams)) {
        self.authority.sign_for("own", &HOSTS, change);
    }

    fn other_authority(&self, name: &str) -> Authority {
        Authority::new(self.folder.0.path(), name)
    }

    fn add_authority(&self) {
        self.other_authority("next");
        let both = ["ca.pem", "next.pem"].map(|it| std::fs::read(self.folder.path(it)));
        let both = both.map(|it| it.expect("written")).concat();
        std::fs::write(self.folder.path("ca.pem"), both).expect("written");
    }
}

type Change = fn(&Scene);

#[tokio::test]
async fn a_reload_ends_both_sides_of_the_connections_that_it_rejects() {
    let changes: [(&str, Change, bool); 6] = [
        ("a renewal", |it| it.renew(|_| {}), false),
        ("a further CA", Scene::add_authority, false),
        ("another revocation", |it| it.authority.revoke("list", &[2]), false),
        ("the list of another CA", |it| it.other_authority("other").revoke("list", &[1]), false),
        ("its revocation", |it| it.authority.revoke("list", &[1]), true),
        ("another CA", |it| drop(it.other_authority("ca")), true),
    ];

    for (what, change, ends) in changes {
        let scene = Scene::new();
        let (accepted, mut connected) = scene.connect().await;
        // Connections that have ended must not take the open one with them.
        for _ in 0..5 {
            scene.connect().await;
        }
        scene.reload();

        change(&scene);
        scene.reload();

        assert_eq!(accepted.rejection.now_or_never().is_some(), ends, "{what}");
        let read = connected.read_u8().now_or_never();
        let error = read.map(|it| it.expect_err("nothing was sent").kind());
        assert_eq!(error, ends.then_some(std::io::ErrorKind::PermissionDenied), "{what}");
    }
}

#[test]
fn a_revocation_during_a_handshake_rejects_it() {
    let scene = Scene::new();
    let used = scene.server.credentials();
    let (_, shown) = used.own_certificates().expect("it has one");

    scene.authority.revoke("list", &[1]);
    scene.reload();
    let open = OpenConnections::default();
    open.verify_again(&scene.server.credentials(), &Part::Revoked(scene.folder.path("list.crl")));

    let error = open.add(&shown.cert, Role::Client, &used).expect_err("it is revoked");
    assert!(error.to_string().contains("was revoked"), "{error}");
}

#[test]
fn a_member_notices_that_the_others_would_reject_its_certificate() {
    use ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};

    let changes: [(&str, Change); 7] = [
        ("only for servers", |it| it.renew(|own| own.extended_key_usages = vec![ServerAuth])),
        ("only for clients", |it| it.renew(|own| own.extended_key_usages = vec![ClientAuth])),
        ("of an unknown CA", |it| it.other_authority("other").sign("own")),
        ("expired", |it| it.authority.sign_expired("own")),
        ("for another host", |it| it.authority.sign_for("own", &["localhost"], |_| {})),
        ("revoked", |it| it.authority.revoke("list", &[1])),
        ("not allowed", |it| {
            it.renew(|own| own.distinguished_name.push(rcgen::DnType::CommonName, "other"));
        }),
    ];

    for (what, change) in changes {
        let scene = Scene::new();
        let mut own = OwnCertificates::new(&scene.config);
        assert!(!scene.is_rejected(&mut own, UnixTime::now()), "{what}");

        change(&scene);
        assert!(scene.is_rejected(&mut own, UnixTime::now()), "{what}");

        scene.renew(|_| {});
        assert!(!scene.is_rejected(&mut own, UnixTime::now()), "{what}");
    }
}

#[test]
fn a_member_notices_that_its_certificate_expires() {
    let scene = Scene::new();
    let mut own = OwnCertificates::new(&scene.config);
    assert!(!scene.is_rejected(&mut own, UnixTime::now()));

    let far_future = UnixTime::since_unix_epoch(Duration::from_secs(1 << 40));
    assert!(scene.is_rejected(&mut own, far_future));
}

#[test]
fn a_member_that_never_trusted_its_own_ca_does_not_judge_for_the_others() {
    let scene = Scene::new();
    let mut own = OwnCertificates::new(&scene.config);

    scene.other_authority("other").sign("own");
    assert!(!scene.is_rejected(&mut own, UnixTime::now()));
}
