//! Name constraints. The expected results are those of Go 1.26.

use super::paths::{assert_result, check};
use super::*;

const OUTSIDE: Result<(), &str> = Err("name constraints do not permit");
const EXCLUDED: Result<(), &str> = Err("name constraints exclude");

/// A client with these names, below a root with the constraints and below an intermediate with them.
fn check_client(constraints: &str, names: &str, expected: Result<(), &str>) {
    let constrained = format!("{CA} nameConstraints={constraints}");
    for [root, intermediate] in [[constrained.as_str(), CA], [CA, constrained.as_str()]] {
        let root = Certificate::root("root", root);
        let intermediate = root.sign("intermediate", intermediate);
        // OpenSSL would apply constraints to this common name.
        let leaf = intermediate.sign("client.example.net", &format!("subjectAltName={names}"));
        let result = show(Side::Client, &identity(&[&leaf, &intermediate]), &[&root]);
        assert_result(result, expected, &format!("{constraints} {names}"));
    }
}

fn check_covers(constraint: &str, name: &str, is_covered: bool) {
    let [permitted, excluded] = if is_covered { [Ok(()), EXCLUDED] } else { [OUTSIDE, Ok(())] };
    check_client(&format!("critical,permitted;{constraint}"), name, permitted);
    check_client(&format!("excluded;{constraint}"), name, excluded);
}

#[test]
fn a_domain_covers_its_subdomains_in_all_kinds_of_names() {
    for (kind, before) in [("DNS", ""), ("URI", "spiffe://"), ("email", "a@")] {
        for (domain, host, is_covered) in [
            ("example.com", "example.com", true),
            ("Example.com", "a.b_c.EXAMPLE.com", true),
            ("example.com", "*.example.com", true),
            ("example.com", "badexample.com", false),
            ("example.com", "com", false),
            (".example.com", "a.example.com", true),
            (".example.com", "example.com", false),
        ] {
            let name = format!("{kind}:{before}{host}");
            check_covers(&format!("{kind}:{domain}"), &name, is_covered);
        }
    }
}

#[test]
fn hosts_of_uris_mailboxes_and_addresses_are_compared() {
    for (constraint, name, is_covered) in [
        ("URI:a.com", "URI:https://user:secret@a.com:443/path", true),
        ("URI:a.com", "URI:https://a.com@b.com/a.com", false),
        ("URI:a.com", "URI:https://b.com?@a.com", false),
        ("email:ada@a.com", "email:ada@A.com", true),
        ("email:ada@a.com", "email:Ada@a.com", false),
        ("email:ada@a.com", "email:ada@b.a.com", false),
        ("IP:10.0.0.0/255.128.0.0", "IP:10.127.0.1", true),
        ("IP:10.0.0.0/255.128.0.0", "IP:10.128.0.1", false),
        ("IP:0.0.0.0/0.0.0.0", "IP:::1", false),
        ("IP:fd00::/ff00::", "IP:fd12::1", true),
        ("IP:::/::", "IP:::ffff:10.0.0.1", false),
    ] {
        check_covers(constraint, name, is_covered);
    }
}

#[test]
fn every_name_must_meet_the_constraints_of_its_kind() {
    for (constraints, names, expected) in [
        ("permitted;DNS:a.com", "IP:10.0.0.1,URI:spiffe://b.com,email:a@b.com,RID:1.2.3", Ok(())),
        ("permitted;DNS:a.com,permitted;DNS:b.com", "DNS:b.com,DNS:a.com", Ok(())),
        ("permitted;DNS:a.com", "DNS:a.com,DNS:b.com", OUTSIDE),
        ("permitted;DNS:a.com,excluded;DNS:b.a.com", "DNS:b.a.com", EXCLUDED),
        ("permitted;DNS:b.a.com", "DNS:*.a.com", OUTSIDE),
        ("excluded;DNS:b.a.com", "DNS:*.A.com", EXCLUDED),
        ("excluded;DNS:c.b.a.com", "DNS:*.a.com", Ok(())),
        // The empty DNS name is excluded.
        ("DER:3006a10430028200", "DNS:a.com", EXCLUDED),
        ("permitted;RID:1.2.3", "RID:1.2.4", Ok(())),
        ("critical,permitted;RID:1.2.3", "DNS:a.com", Err("critical name constraints")),
    ] {
        check_client(constraints, names, expected);
    }
}

#[test]
fn malformed_names_and_constraints_are_rejected() {
    for name in ["DNS:a.com.", "URI:urn:a", "URI:a://10.0.0.1", "URI:a://[::1]:1", "email:a"] {
        check_client("excluded;DNS:a.com", name, Err("cannot be applied"));
    }
    for constraints in [
        "excluded;DNS:a.com.",
        "excluded;URI:10.0.0.1",
        "excluded;email:@a.com",
        "excluded;IP:10.0.0.0/255.0.255.0",
        "DER:3000",
        "DER:3004a1020500",
    ] {
        check_client(constraints, "DNS:b.com", Err("name constraints are malformed"));
    }
}

#[test]
fn constraints_apply_to_all_certificates_below_their_ca() {
    let narrow = "CA nameConstraints=permitted;DNS:example.com subjectAltName=DNS:example.org";
    let wide = "CA nameConstraints=permitted;DNS:com";
    check(&[narrow, wide, ""], Ok(()));
    check(&[narrow, wide, "subjectAltName=DNS:other.com"], OUTSIDE);
    check(&[wide, narrow, ""], OUTSIDE);
}
