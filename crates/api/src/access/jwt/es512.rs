//! Tokens with signatures on the curve P-521, which neither `jsonwebtoken` nor ring has.
//!
//! ```text
//! {"typ":"JWT","alg":"ES512"} . claims . signature          each in base64 for URLs
//! ```

use std::time::{SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use p521::ecdsa::signature::{Signer as _, Verifier as _};
use p521::ecdsa::{Signature, SigningKey, VerifyingKey};
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};

use super::Claims;

const HEADER: &str = r#"{"typ":"JWT","alg":"ES512"}"#;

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

/// Creates a token.
pub(super) fn sign(key: &SigningKey, claims: &Claims) -> Option<String> {
    let claims = serde_json::to_vec(claims).ok()?;
    let mut token = format!("{}.{}", BASE64.encode(HEADER), BASE64.encode(claims));
    let signature: Signature = key.try_sign(token.as_bytes()).ok()?;
    token.push('.');
    BASE64.encode_string(signature.to_bytes(), &mut token);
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
    let signature = Signature::from_slice(&BASE64.decode(signature).ok()?).ok()?;
    key.verify(signed.as_bytes(), &signature).ok()?;
    let Validity { exp, nbf } = read(claims)?;
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64();
    let is_valid = exp.is_none_or(|exp| now < exp) && nbf.is_none_or(|nbf| nbf <= now);
    is_valid.then(|| read(claims))?
}

fn read<T: DeserializeOwned>(part: &str) -> Option<T> {
    serde_json::from_slice(&BASE64.decode(part).ok()?).ok()
}

#[cfg(test)]
pub(super) mod tests {
    use p521::pkcs8::{DecodePrivateKey as _, DecodePublicKey as _};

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

    #[test]
    fn signatures_are_those_of_the_standard() {
        let key = SigningKey::from_pkcs8_pem(KEY).expect("a key");
        assert_eq!(
            &VerifyingKey::from_public_key_pem(PUBLIC_KEY).expect("a key"),
            key.verifying_key()
        );
        let signature: Signature = key.try_sign(b"sample").expect("signed");
        let signature: String =
            signature.to_bytes().iter().map(|byte| format!("{byte:02x}")).collect();
        let expected = "\
            00c328fafcbd79dd77850370c46325d987cb525569fb63c5d3bc53950e6d4c5f174e25a1ee9017b5d450606add152b534931d7d4\
            e8455cc91f9b15bf05ec36e377fa\
            00617cce7cf5064806c467f678d3b4080d6f1cc50af26ca209417308281b68af282623eaa63e5b5c0723d8b8c37ff0777b1a20f8\
            ccb1dccc43997f1ee0e44da4a67a";
        assert_eq!(signature, expected);
    }

    #[test]
    fn a_token_of_another_algorithm_or_time_is_not_valid() {
        let key = SigningKey::from_pkcs8_pem(KEY).expect("a key");
        let verify = |header: &str, claims: &str| {
            let mut token = format!("{}.{}", BASE64.encode(header), BASE64.encode(claims));
            let signature: Signature = key.try_sign(token.as_bytes()).expect("signed");
            token = format!("{token}.{}", BASE64.encode(signature.to_bytes()));
            verify(key.verifying_key(), token.as_bytes()).is_some()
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
            assert!(super::verify(key.verifying_key(), nonsense.as_bytes()).is_none());
        }
    }
}
