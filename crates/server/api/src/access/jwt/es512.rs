//! Tokens with signatures on the curve P-521, which `jsonwebtoken` lacks. AWS-LC computes them.
//!
//! ```text
//! {"typ":"JWT","alg":"ES512"} . claims . signature          each in base64 for URLs
//! ```

use std::time::{SystemTime, UNIX_EPOCH};

use aws_lc_rs::error::{KeyRejected, Unspecified};
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{
    ECDSA_P521_SHA512_FIXED, ECDSA_P521_SHA512_FIXED_SIGNING, EcdsaKeyPair, ParsedPublicKey,
    Signature,
};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};

use super::Claims;

const HEADER: &str = r#"{"typ":"JWT","alg":"ES512"}"#;

pub(super) type SigningKey = EcdsaKeyPair;
pub(super) type VerifyingKey = ParsedPublicKey;

#[derive(Deserialize)]
struct Header {
    alg: String,
    /// Names of extensions that must be understood. There are none.
    crit: Option<IgnoredAny>,
}

/// When a token is valid, in seconds since 1970. Some programs write fractions.
#[derive(Deserialize)]
struct Validity {
    exp: Option<f64>,
    nbf: Option<f64>,
}

pub(super) fn signing_key(pkcs8: &[u8]) -> Result<SigningKey, KeyRejected> {
    EcdsaKeyPair::from_pkcs8(&ECDSA_P521_SHA512_FIXED_SIGNING, pkcs8)
}

/// Rejects a point that is not on the curve.
pub(super) fn verifying_key(point: &[u8]) -> Result<VerifyingKey, KeyRejected> {
    ParsedPublicKey::new(&ECDSA_P521_SHA512_FIXED, point)
}

/// Creates a token.
pub(super) fn sign(key: &SigningKey, claims: &Claims) -> Option<String> {
    let claims = serde_json::to_vec(claims).ok()?;
    let mut token = format!("{}.{}", BASE64.encode(HEADER), BASE64.encode(claims));
    let signature = signature(key, &token).ok()?;
    token.push('.');
    BASE64.encode_string(signature, &mut token);
    Some(token)
}

/// Returns the contents of a token; `None` if it is not valid.
pub(super) fn verify(key: &VerifyingKey, token: &[u8]) -> Option<Claims> {
    let (signed, signature) = std::str::from_utf8(token).ok()?.rsplit_once('.')?;
    let (header, claims) = signed.split_once('.')?;
    let header: Header = read(header)?;
    if header.alg != "ES512" || header.crit.is_some() {
        return None;
    }
    key.verify_sig(signed.as_bytes(), &BASE64.decode(signature).ok()?).ok()?;
    let Validity { exp, nbf } = read(claims)?;
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64();
    let is_valid = exp.is_none_or(|exp| now < exp) && nbf.is_none_or(|nbf| nbf <= now);
    is_valid.then(|| read(claims))?
}

fn signature(key: &SigningKey, text: &str) -> Result<Signature, Unspecified> {
    key.sign(&SystemRandom::new(), text.as_bytes())
}

fn read<T: DeserializeOwned>(part: &str) -> Option<T> {
    serde_json::from_slice(&BASE64.decode(part).ok()?).ok()
}

#[cfg(test)]
pub(super) mod tests {
    use metastore_certificates::{PrivateKey, PublicKey};

    use super::*;

    /// The key of RFC 6979, A.2.7.
    pub(in super::super) const KEY: &str = "-----BEGIN PRIVATE KEY-----
MGACAQAwEAYHKoZIzj0CAQYFK4EEACMESTBHAgEBBEIA+tBtqmK6OyXS+0ATPadX
IF3mf1uwAY/ujIbhtox+dcqolusy8fR8cIVYNqbRb8wUZvbY++xn24nsDAiw6Za4
NTg=
-----END PRIVATE KEY-----
";
    const PUBLIC_KEY: &str = "-----BEGIN PUBLIC KEY-----
MIGbMBAGByqGSM49AgEGBSuBBAAjA4GGAAQBiUVQ0HhZMuAOqiO2lPIT+MMSH4bc
l6BOWnFn205bzTcRI9RuRdtrXVNwp/IPtjMVXTj/oW0r12HcrEdLmi9QI6QASTEB
yWLNTS/d94IoXmRYQTnC+RtH+H/4I1TWYw90aiig2yV0G1s0qCgAiyKswj+ST6r7
1NM/gepmlW3+qiv9/PU=
-----END PUBLIC KEY-----
";

    fn keys() -> (SigningKey, VerifyingKey) {
        let private = PrivateKey::from_pem(KEY.as_bytes()).and_then(|key| key.to_pkcs8());
        let public = PublicKey::from_pem(PUBLIC_KEY.as_bytes()).expect("a key");
        let signing = signing_key(&private.expect("a key")).expect("a key");
        (signing, verifying_key(public.bytes()).expect("a key"))
    }

    #[test]
    fn signatures_are_those_of_the_standard() {
        let (signing, verifying) = keys();
        let expected = "\
            00c328fafcbd79dd77850370c46325d987cb525569fb63c5d3bc53950e6d4c5f174e25a1ee9017b5d450606add152b534931d7d4\
            e8455cc91f9b15bf05ec36e377fa\
            00617cce7cf5064806c467f678d3b4080d6f1cc50af26ca209417308281b68af282623eaa63e5b5c0723d8b8c37ff0777b1a20f8\
            ccb1dccc43997f1ee0e44da4a67a";
        let expected = hex::decode(expected).expect("pairs of digits");
        let accepts =
            |text: &str, bytes: &[u8]| verifying.verify_sig(text.as_bytes(), bytes).is_ok();
        assert!(accepts("sample", &expected));
        assert!(!accepts("simple", &expected));
        for wrong in [&expected[1..], &[0; 132], &[0xff; 132], &[]] {
            assert!(!accepts("sample", wrong));
        }
        // Every second number begins with a zero byte, which must not be left out.
        for _ in 0..20 {
            assert!(accepts("sample", signature(&signing, "sample").expect("signed").as_ref()));
        }
        assert!(verifying_key(&[4; 133]).is_err() && verifying_key(&[0]).is_err());
    }

    #[test]
    fn a_token_of_another_algorithm_or_time_is_not_valid() {
        let (signing, verifying) = keys();
        let verify = |header: &str, claims: &str| {
            let mut token = format!("{}.{}", BASE64.encode(header), BASE64.encode(claims));
            let signature = signature(&signing, &token).expect("signed");
            token = format!("{token}.{}", BASE64.encode(signature));
            verify(&verifying, token.as_bytes()).is_some()
        };
        let claims = |rest: &str| format!(r#"{{"username":"ada","revision":7{rest}}}"#);
        for (header, rest, is_valid) in [
            (HEADER, "", true),
            (HEADER, r#","exp":99999999999,"nbf":1"#, true),
            (HEADER, r#","exp":1"#, false),
            (HEADER, r#","nbf":99999999999"#, false),
            (r#"{"alg":"ES256"}"#, "", false),
            (r#"{"alg":"none"}"#, "", false),
            (r#"{"alg":"ES512","crit":["b64"]}"#, "", false),
            ("{}", "", false),
        ] {
            assert_eq!(verify(header, &claims(rest)), is_valid, "{header} {rest}");
        }
        assert!(!verify(HEADER, "{}"));
        for nonsense in ["", ".", "..", "a.b.c", "é.é.é"] {
            assert!(super::verify(&verifying, nonsense.as_bytes()).is_none());
        }
    }
}
