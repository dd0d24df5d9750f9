//! HTTP on the client port. The module `clients` compares the same with etcd.

use testkit::Member;
use testkit::http1::get;

#[test]
fn versions_and_health_have_the_format_of_etcd() {
    let mut member = Member::start(&[]);
    let version = r#"{"etcdserver":"3.7.3","etcdcluster":"3.7.0","storage":"3.7.0"}"#;
    let healthy = r#"{"health":"true","reason":""}"#;
    for (path, body) in [
        ("/version", version),
        ("/health", healthy),
        ("/health?serializable=true", healthy),
        ("/livez", "ok\n"),
        ("/readyz", "ok\n"),
        ("/readyz/linearizable_read", "ok\n"),
    ] {
        assert_eq!(get(member.client_port, path), (200, body.to_owned()), "{path}");
    }
    assert_eq!(get(member.client_port, "/nope").0, 404);
    member.stop();
}
