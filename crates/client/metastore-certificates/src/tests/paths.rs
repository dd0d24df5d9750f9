//! Which paths are accepted, and the reasons for the others.

use rustls::sign::CertifiedKey;

use super::*;
use crate::PrivateKey;

const POLICY: &str = "certificatePolicies=critical,DER:3006300406022a03";
const OTHER_POLICY: &str = "certificatePolicies=critical,DER:3006300406022a04";
const ANY_POLICY: &str = "certificatePolicies=critical,DER:300830060604551d2000";
const NEEDS_POLICY: &str = "policyConstraints=critical,requireExplicitPolicy:0";

/// A path from a trusted root over the intermediates to a leaf, all given by their options. `CA` stands for a CA's extension.
///
/// The leaf is tried with and without `CA:TRUE`, which must make no difference.
pub(super) fn check(path: &[&str], expected: Result<(), &str>) {
    let options = |options: &str| options.replace("CA ", &format!("{CA} "));
    let (leaf, issuers) = path.split_last().expect("a leaf");
    let mut chain = vec![Certificate::root("root", &options(issuers[0]))];
    for (index, issuer) in issuers.iter().enumerate().skip(1) {
        chain.insert(0, chain[0].sign(&format!("level {index}"), &options(issuer)));
    }
    let (root, intermediates) = chain.split_last().expect("a root");
    for more in ["", CA] {
        let host = if leaf.contains("subjectAltName") { "" } else { HOST };
        let leaf = chain[0].sign("leaf", &format!("{leaf} {host} {more}"));
        let shown: Vec<_> = [&leaf].into_iter().chain(intermediates).collect();
        // Not an `Identity`, which rejects weak keys itself.
        let shown = match Identity::from_pem(&pem(&shown), &leaf.key_pem()) {
            Ok(identity) => identity.into_resolver(),
            Err(_) => with_another_key(&shown),
        };
        for side in [Side::Server, Side::Client] {
            assert_result(show(side, &shown, &[root]), expected, &format!("{path:?} {more}"));
        }
    }
}

pub(super) fn assert_result(result: Result<(), String>, expected: Result<(), &str>, case: &str) {
    match (&result, expected) {
        (Ok(()), Ok(())) => {}
        (Err(error), Err(reason)) if error.contains(reason) => {}
        _ => panic!("{case}: {result:?} instead of {expected:?}"),
    }
}

fn with_another_key(chain: &[&Certificate]) -> Arc<SingleCertAndKey> {
    let key = PrivateKey::from_pem(&Certificate::root("thief", "").key_pem()).expect("a key");
    Arc::new(CertifiedKey::new(crate::pem::certificates(&pem(chain)), Arc::new(key)).into())
}

#[test]
fn the_algorithms_of_go_are_accepted() {
    for key in ["P-256", "P-384", "P-521"] {
        for hash in ["sha256", "sha384", "sha512"] {
            check(&[&format!("CA key={key}"), &format!("key={key} hash={hash}")], Ok(()));
        }
    }
    check(&["CA key=ed25519", "key=ed25519"], Ok(()));
    check(&["CA key=8192", "key=8192 hash=sha512"], Ok(()));
}

#[test]
fn what_private_authorities_issue_is_accepted() {
    for path in [
        &["version=1", ""][..],
        &["CA hash=sha1", ""],
        &["CA ", "CA ", "CA ", ""],
        &["basicConstraints=CA:TRUE,pathlen:1", "basicConstraints=CA:TRUE,pathlen:0", ""],
        &["CA ", "keyUsage=critical,keyEncipherment"],
        &["CA extendedKeyUsage=anyExtendedKeyUsage", "extendedKeyUsage=anyExtendedKeyUsage"],
        &["CA ", "extendedKeyUsage=critical,clientAuth,codeSigning,serverAuth"],
        &["CA ", "subjectAltName=critical,DNS:*.example.com,DNS:127.0.0.1,email:a@example.com"],
        &["CA ", "crlDistributionPoints=critical,URI:http://example.com/crl 1.2.3=DER:0500"],
        &["CA ", "nsCertType=objsign"],
        &["CA nameConstraints=critical,permitted;DNS:example.com", ""],
        &["CA ", "CA inhibitAnyPolicy=critical,0 policyMappings=critical,1.2.3:1.2.4", POLICY],
        &["CA ", &format!("CA {NEEDS_POLICY} {POLICY}"), POLICY],
        &["CA ", &format!("CA {NEEDS_POLICY} {ANY_POLICY}"), POLICY],
    ] {
        check(path, Ok(()));
    }
}

#[test]
fn what_go_rejects_is_rejected_with_the_reason() {
    let excluded = "CA nameConstraints=critical,excluded;DNS:secret.example.com";
    for (path, reason) in [
        (&["CA ", "ends=-1"][..], "certificate expired"),
        (&["CA ", "begins=1"], "certificate not valid yet"),
        (&["CA ends=-1", ""], r#"the CA "CN=root": it has expired"#),
        (&["CA ", "CA ends=-1", ""], "has expired"),
        (&["CA ", "extendedKeyUsage=codeSigning"], "extended key usage lacks"),
        (&["CA ", "CA extendedKeyUsage=codeSigning", ""], "extended key usage lacks"),
        (&["CA extendedKeyUsage=codeSigning", ""], "extended key usage lacks"),
        (&["basicConstraints=CA:FALSE", ""], "may not sign"),
        (&["keyUsage=keyCertSign", ""], "may not sign"),
        (&["CA keyUsage=digitalSignature", ""], "may not sign"),
        (&["CA ", "basicConstraints=CA:FALSE", ""], "may not sign"),
        (&["CA ", "version=1", ""], "may not sign"),
        (&["CA ", "", ""], "may not sign"),
        (&["CA ", "CA keyUsage=digitalSignature", ""], "may not sign"),
        (&["basicConstraints=CA:TRUE,pathlen:0", "CA ", ""], "path length"),
        (&["CA ", "basicConstraints=CA:TRUE,pathlen:0", "CA ", ""], "path length"),
        (&["CA nameConstraints=permitted;DNS:example.org", ""], "do not permit"),
        (&["CA ", "CA nameConstraints=excluded;DNS:example.com", ""], "constraints exclude"),
        (&[excluded, "subjectAltName=DNS:*.example.com"], r#"exclude "*.example.com""#),
        (&["CA ", "1.2.3=DER:0500 1.2.3=DER:0500"], "BadEncoding"),
        (&["CA ", "1.2.3=critical,DER:0500"], "critical extension 1.2.3"),
        (&["CA ", "nsCertType=critical,client,server"], "critical extension Netscape"),
        (&["CA ", "CA 1.2.3=critical,DER:0500", ""], "critical extension"),
        (&["CA 1.2.3=critical,DER:0500", ""], "critical extension 1.2.3"),
        (&["CA ", &format!("CA {NEEDS_POLICY} {POLICY}"), ""], "requires a policy"),
        (&["CA ", &format!("CA {NEEDS_POLICY} {POLICY}"), OTHER_POLICY], "requires a policy"),
    ] {
        check(path, Err(reason));
    }
}

#[test]
fn weak_keys_and_signatures_are_rejected_by_name() {
    for (path, reason) in [
        (&["CA ", "hash=sha1"][..], r#""CN=leaf" is signed with ecdsa-with-SHA1"#),
        (&["CA ", "CA hash=sha1", ""], r#""CN=level 1" is signed with ecdsa-with-SHA1"#),
        (&["CA key=8192", "hash=md5"], "signed with md5WithRSAEncryption"),
        (&["CA ", "key=1024"], "an RSA key with 1024 bits is too weak"),
        (&["CA key=1024", ""], r#"the CA "CN=root": an RSA key with 1024 bits"#),
        (&["CA ", "CA key=P-224", ""], r#"the CA "CN=level 1": a key of the type secp224r1"#),
    ] {
        check(path, Err(reason));
    }
    let roots = [Certificate::root("good", CA), Certificate::root("weak", "key=1024")];
    let authorities = Authorities::from_pem(&pem(&roots.each_ref())).expect("certificates");
    let weak: Vec<String> = authorities.weak_keys().collect();
    assert!(matches!(&weak[..], [only] if only.contains("CN=weak")), "{weak:?}");
}

#[test]
fn usage_and_names_depend_on_the_side() {
    let root = Certificate::root("root", CA);
    for (options, as_server, as_client) in [
        (&*format!("{HOST} extendedKeyUsage=serverAuth"), Ok(()), Err("lacks clientAuth")),
        (&format!("{HOST} extendedKeyUsage=clientAuth"), Err("lacks serverAuth"), Ok(())),
        ("subjectAltName=DNS:other.example.com", Err("not valid for name"), Ok(())),
        // The common name is no host name.
        ("version=1", Err("not valid for name"), Ok(())),
        ("version=1 ends=-1", Err("expired"), Err("expired")),
    ] {
        let shown = identity(&[&root.sign("db.example.com", options)]);
        assert_result(show(Side::Server, &shown, &[&root]), as_server, options);
        assert_result(show(Side::Client, &shown, &[&root]), as_client, options);
    }
}

#[test]
fn a_trusted_certificate_needs_no_issuer() {
    let root = Certificate::root("root", &format!("{CA} {HOST} keyUsage=keyCertSign"));
    let intermediate = root.sign("intermediate", CA);
    let leaf = intermediate.sign("leaf", &format!("{HOST} {CA}"));
    let expired = Certificate::root("expired", &format!("{HOST} ends=-1"));
    let namesake = Certificate::root("root", &format!("{CA} {HOST}"));
    for side in [Side::Server, Side::Client] {
        for (shown, trusted, expected) in [
            (&root, &root, Ok(())),
            (&leaf, &leaf, Ok(())),
            (&leaf, &intermediate, Ok(())),
            (&leaf, &root, Err("UnknownIssuer")),
            (&intermediate, &leaf, Err("UnknownIssuer")),
            (&namesake, &root, Err("UnknownIssuer")),
            (&expired, &expired, Err("expired")),
        ] {
            assert_result(show(side, &identity(&[shown]), &[trusted]), expected, "");
        }
    }
}

#[test]
fn authorities_with_one_name_are_told_apart() {
    let old = Certificate::root("root", &format!("{CA} ends=-1 subjectKeyIdentifier=hash"));
    let renewed = old.renew(CA);
    let [other, forger] = [(); 2].map(|()| Certificate::root("root", CA));
    for (name, options) in [
        ("leaf", ""),
        ("leaf", "version=1"),
        ("leaf", "authorityKeyIdentifier=keyid,issuer:always"),
        ("leaf", "basicConstraints=CA:TRUE authorityKeyIdentifier=keyid,issuer:always"),
        ("root", ""),
        ("root", "version=1"),
    ] {
        let shown = identity(&[&old.sign(name, options)]);
        let case = format!("{name} {options}");
        assert_result(show(Side::Client, &shown, &[&other, &old, &renewed]), Ok(()), &case);
        assert_result(show(Side::Client, &shown, &[&other, &old]), Err("has expired"), &case);
    }
    for options in ["", "version=1", CA] {
        let forged = identity(&[&forger.sign("leaf", options), &forger]);
        let result = show(Side::Client, &forged, &[&other, &renewed]);
        assert_result(result, Err("BadSignature"), options);
    }
}

#[test]
fn a_certificate_is_useless_without_its_key() {
    let root = Certificate::root("root", &format!("{CA} {HOST}"));
    for stolen in [&root, &root.sign("leaf", HOST)] {
        for side in [Side::Server, Side::Client] {
            let result = show(side, &with_another_key(&[stolen]), &[&root]);
            assert_result(result, Err("BadSignature"), "");
        }
    }
}

#[test]
fn a_changed_byte_is_rejected_and_causes_no_panic() {
    use rustls::pki_types::UnixTime;
    use rustls::server::danger::ClientCertVerifier as _;

    let root = Certificate::root("root", CA);
    let authorities = Authorities::from_pem(&root.pem()).expect("a certificate");
    let leaf =
        crate::pem::certificates(&root.sign("leaf", &format!("{HOST} {CA}")).pem()).remove(0);
    authorities.verify_client_cert(&leaf, &[], UnixTime::now()).expect("it is unchanged");
    for index in 0..leaf.len() {
        let mut changed = leaf.to_vec();
        changed[index] ^= 0x11;
        let verified = authorities.verify_client_cert(&changed.into(), &[], UnixTime::now());
        assert!(verified.is_err(), "{index}");
    }
}

#[test]
fn one_valid_path_suffices_in_any_order() {
    let (root, stranger) = (Certificate::root("root", CA), Certificate::root("stranger", CA));
    let upper = root.sign("upper", CA);
    let lower = upper.sign("lower", CA);
    let leaf = lower.sign("leaf", HOST);
    let expired = root.cross_sign(&lower, &format!("{CA} ends=-1"));
    let narrow = root.cross_sign(&lower, &format!("{CA} nameConstraints=excluded;DNS:com"));
    let circle = lower.cross_sign(&root, CA);
    let mut shown = vec![&leaf, &root, &narrow, &circle, &expired, &upper, &stranger];
    assert_result(show(Side::Server, &identity(&shown), &[&root]), Err("exclude"), "");
    shown.push(&lower);
    assert_result(show(Side::Server, &identity(&shown), &[&root]), Ok(()), "");
}

#[test]
fn every_signature_on_a_path_is_verified() {
    let root = Certificate::root("root", CA);
    let real = root.sign("intermediate", CA);
    let forged = Certificate::root("root", CA).sign("intermediate", CA);
    let shown = identity(&[&forged.sign("leaf", ""), &forged, &real]);
    assert_result(show(Side::Client, &shown, &[&root]), Err("BadSignature"), "");
}

#[test]
fn the_search_among_many_paths_ends() {
    let root = Certificate::root("root", CA);
    let mut chain = vec![root.sign("level 0", CA)];
    // Each level doubles the number of paths.
    for level in 1..40 {
        let above = chain.last().expect("a CA");
        let next = above.sign(&format!("level {level}"), CA);
        let twin = above.cross_sign(&next, CA);
        chain.extend([twin, next]);
    }
    let leaf = Certificate::root("leaf", "");
    let shown: Vec<_> = [&leaf].into_iter().chain(&chain).collect();
    assert_result(show(Side::Client, &identity(&shown), &[&root]), Err("too many paths"), "");
}
