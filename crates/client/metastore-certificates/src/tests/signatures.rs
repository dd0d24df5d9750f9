//! Signatures that the command `openssl` has made; see `files/generate`.

use std::time::Duration;

use rustls::pki_types::UnixTime;
use rustls::server::danger::ClientCertVerifier as _;

use super::paths::assert_result;
use super::*;
use crate::names::common_name;
use crate::pem::certificates;

fn verify(leaf: &[u8]) -> Result<(), String> {
    let trusted = ["rsa", "rsa-2047", "P-256"].map(file).concat();
    let authorities = Authorities::from_pem(&trusted).expect("certificates");
    let year_2100 = UnixTime::since_unix_epoch(Duration::from_secs(4_102_444_800));
    let verified = authorities.verify_client_cert(&leaf.into(), &[], year_2100);
    verified.map(drop).map_err(|error| error.to_string())
}

#[test]
fn a_salt_of_any_length_and_a_modulus_that_lacks_one_bit_are_accepted() {
    let leaves = certificates(&file("strong"));
    assert_eq!(leaves.len(), 14);
    for leaf in leaves {
        let (name, mut changed) = (common_name(&leaf).expect("a name"), leaf.to_vec());
        assert_result(verify(&leaf), Ok(()), &name);
        *changed.last_mut().expect("a signature") ^= 1;
        assert_result(verify(&changed), Err("BadSignature"), &name);
    }
}

#[test]
fn a_correct_signature_with_a_weak_hash_is_rejected_by_name() {
    let leaves = certificates(&file("weak"));
    assert_eq!(leaves.len(), 5);
    for leaf in leaves {
        let name = common_name(&leaf).expect("a name");
        assert_result(verify(&leaf), Err(&format!("with {name}, which is too weak")), &name);
    }
}
