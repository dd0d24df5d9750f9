//! The keys that sign and verify tokens, by algorithm.

use std::path::{Path, PathBuf};

use config::{JwtSettings, TokenAlgorithm};
use jsonwebtoken::{
    Algorithm, AlgorithmFamily, DecodingKey, EncodingKey, Header, Validation, decode, encode,
};
use p521::ecdsa::{SigningKey, VerifyingKey};
use p521::pkcs8::{DecodePrivateKey as _, DecodePublicKey as _};

use super::{Claims, es512, signatures};

/// Without a private key, a member issues no tokens.
pub(super) enum Keys {
    Common { algorithm: Algorithm, signing: Option<EncodingKey>, verifying: DecodingKey },
    Es512 { signing: Option<SigningKey>, verifying: VerifyingKey },
}

/// Why keys cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum JwtError {
    #[error("read the key {}", path.display())]
    Read { path: PathBuf, source: std::io::Error },
    #[error("use {} for {algorithm}: it needs a PEM file, and of EC keys only PKCS #8", path.display())]
    Key {
        path: PathBuf,
        algorithm: TokenAlgorithm,
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    #[error("{0} needs a public or a private key in --auth-token")]
    NoKey(TokenAlgorithm),
}

impl Keys {
    pub(super) fn read(settings: &JwtSettings) -> Result<Keys, JwtError> {
        match settings.algorithm {
            TokenAlgorithm::Common(algorithm) => read_common(settings, algorithm),
            TokenAlgorithm::Es512 => read_es512(settings),
        }
    }

    /// Creates a token. `None` without a private key.
    pub(super) fn sign(&self, claims: &Claims) -> Option<String> {
        match self {
            Keys::Common { algorithm, signing, .. } => {
                encode(&Header::new(*algorithm), claims, signing.as_ref()?).ok()
            }
            Keys::Es512 { signing, .. } => es512::sign(signing.as_ref()?, claims),
        }
    }

    /// Returns the contents of a token; `None` if it is not valid.
    pub(super) fn verify(&self, token: &[u8]) -> Option<Claims> {
        match self {
            Keys::Common { algorithm, verifying, .. } => {
                // Tokens of other programs may have no end, as with etcd.
                let mut validation = Validation::new(*algorithm);
                validation.required_spec_claims.clear();
                validation.leeway = 0;
                validation.validate_nbf = true;
                validation.validate_aud = false;
                Some(decode::<Claims>(token, verifying, &validation).ok()?.claims)
            }
            Keys::Es512 { verifying, .. } => es512::verify(verifying, token),
        }
    }
}

fn read_file(path: &Path) -> Result<Vec<u8>, JwtError> {
    std::fs::read(path).map_err(|source| JwtError::Read { path: path.to_path_buf(), source })
}

/// For `map_err`.
fn unusable<E: Into<Box<dyn std::error::Error + Send + Sync>>>(
    settings: &JwtSettings,
    path: &Path,
) -> impl FnOnce(E) -> JwtError {
    let (path, algorithm) = (path.to_path_buf(), settings.algorithm);
    move |error| JwtError::Key { path, algorithm, source: error.into() }
}

fn read_common(settings: &JwtSettings, algorithm: Algorithm) -> Result<Keys, JwtError> {
    let family = algorithm.family();
    let signing = match &settings.private_key {
        None => None,
        Some(path) => {
            let pem = read_file(path)?;
            let key = match family {
                AlgorithmFamily::Hmac => Ok(EncodingKey::from_secret(&pem)),
                AlgorithmFamily::Rsa => EncodingKey::from_rsa_pem(&pem),
                AlgorithmFamily::Ec => EncodingKey::from_ec_pem(&pem),
                AlgorithmFamily::Ed => EncodingKey::from_ed_pem(&pem),
            };
            let key = key.and_then(|key| {
                // A key of another size or curve fails only when it signs.
                jsonwebtoken::crypto::sign(b"", &key, algorithm).map(|_| key)
            });
            Some(key.map_err(unusable(settings, path))?)
        }
    };
    let public_key = settings.public_key.as_ref().filter(|_| family != AlgorithmFamily::Hmac);
    let verifying = match (public_key, &signing) {
        (Some(path), _) => {
            let pem = read_file(path)?;
            let key = match family {
                AlgorithmFamily::Rsa => DecodingKey::from_rsa_pem(&pem),
                AlgorithmFamily::Ec => DecodingKey::from_ec_pem(&pem),
                AlgorithmFamily::Ed | AlgorithmFamily::Hmac => DecodingKey::from_ed_pem(&pem),
            };
            key.map_err(unusable(settings, path))?
        }
        (None, Some(signing)) => signatures::verifying_key(algorithm, signing),
        (None, None) => return Err(JwtError::NoKey(settings.algorithm)),
    };
    Ok(Keys::Common { algorithm, signing, verifying })
}

fn read_es512(settings: &JwtSettings) -> Result<Keys, JwtError> {
    let read =
        |path: &Path| Ok::<_, JwtError>(String::from_utf8_lossy(&read_file(path)?).into_owned());
    let signing = match &settings.private_key {
        None => None,
        Some(path) => {
            Some(SigningKey::from_pkcs8_pem(&read(path)?).map_err(unusable(settings, path))?)
        }
    };
    let verifying = match (&settings.public_key, &signing) {
        (Some(path), _) => {
            VerifyingKey::from_public_key_pem(&read(path)?).map_err(unusable(settings, path))?
        }
        (None, Some(signing)) => *signing.verifying_key(),
        (None, None) => return Err(JwtError::NoKey(settings.algorithm)),
    };
    Ok(Keys::Es512 { signing, verifying })
}
