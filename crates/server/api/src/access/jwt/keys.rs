//! The keys that sign and verify tokens, by algorithm.

use std::path::{Path, PathBuf};

use config::{JwtSettings, TokenAlgorithm};
use conventions::text_file;
use jsonwebtoken::{
    Algorithm, AlgorithmFamily, DecodingKey, EncodingKey, Header, Validation, decode, encode,
};
use metastore_certificates::{Invalid, KeyKind, PrivateKey, PublicKey};

use super::Claims;
use super::es512::{self, SigningKey, VerifyingKey};

/// The smallest key whose signatures AWS-LC verifies.
const RSA_BITS_MIN: usize = 2048;

/// Without a private key, a member issues no tokens.
pub(super) enum Keys {
    Common { algorithm: Algorithm, signing: Option<EncodingKey>, verifying: Vec<DecodingKey> },
    Es512 { signing: Option<SigningKey>, verifying: VerifyingKey },
}

/// Why keys cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum JwtError {
    #[error("read the key {}", path.display())]
    Read { path: PathBuf, source: std::io::Error },
    #[error("use {} for {algorithm}", path.display())]
    Key {
        path: PathBuf,
        algorithm: TokenAlgorithm,
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    #[error("use {} for {algorithm}: its type is {kind}; change the key or sign-method", path.display())]
    Kind { path: PathBuf, algorithm: TokenAlgorithm, kind: KeyKind },
    #[error("{0} needs a public or a private key in --auth-token")]
    NoKey(TokenAlgorithm),
}

impl Keys {
    pub(super) fn read(settings: &JwtSettings) -> Result<Keys, JwtError> {
        let TokenAlgorithm::Common(algorithm) = settings.algorithm else {
            let Pair { private, public, path } = Pair::read(settings)?;
            let signing = private.map(|key| es512::signing_key(&key)).transpose();
            let verifying = es512::verifying_key(public.bytes());
            return Ok(Keys::Es512 {
                signing: signing.map_err(unusable(settings, path))?,
                verifying: verifying.map_err(unusable(settings, path))?,
            });
        };
        type Encoding = fn(&[u8]) -> EncodingKey;
        type Decoding = fn(&[u8]) -> DecodingKey;
        let (encoding, decoding): (Encoding, Decoding) = match algorithm.family() {
            AlgorithmFamily::Rsa => (EncodingKey::from_rsa_der, DecodingKey::from_rsa_der),
            AlgorithmFamily::Ec => (EncodingKey::from_ec_der, DecodingKey::from_ec_der),
            AlgorithmFamily::Ed => (EncodingKey::from_ed_der, DecodingKey::from_ed_der),
            AlgorithmFamily::Hmac => {
                let path = settings.private_key.as_ref();
                let path = path.ok_or(JwtError::NoKey(settings.algorithm))?;
                let secret = read_file(path)?;
                let empty = |_| unusable(settings, path)("the file is empty");

                // etcd accepts only tokens that are signed with all bytes of the file.
                let signing = Some(EncodingKey::from_secret(&secret).map_err(empty)?);
                let mut verifying = vec![DecodingKey::from_secret(&secret).map_err(empty)?];
                let seen = text_file::secret(&secret).unwrap_or_default().into_bytes();
                if seen != secret {
                    verifying.extend(DecodingKey::from_secret(&seen));
                }
                return Ok(Keys::Common { algorithm, signing, verifying });
            }
        };
        let Pair { private, public, .. } = Pair::read(settings)?;
        let signing = private.as_deref().map(encoding);
        Ok(Keys::Common { algorithm, signing, verifying: vec![decoding(public.bytes())] })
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
                verifying
                    .iter()
                    .find_map(|key| Some(decode::<Claims>(token, key, &validation).ok()?.claims))
            }
            Keys::Es512 { verifying, .. } => es512::verify(verifying, token),
        }
    }
}

/// The keys of an algorithm that has two.
struct Pair<'a> {
    /// As the libraries read it: PKCS #1 for RSA, and otherwise PKCS #8.
    private: Option<Vec<u8>>,
    public: PublicKey,
    /// The file that `public` comes from.
    path: &'a Path,
}

impl Pair<'_> {
    fn read(settings: &JwtSettings) -> Result<Pair<'_>, JwtError> {
        let mut pair = None;
        if let Some(path) = &settings.private_key {
            let key = PrivateKey::from_pem(&read_file(path)?).map_err(unusable(settings, path))?;
            check_kind(settings.algorithm, key.public(), path)?;
            let private = Some(
                key.to_pkcs1()
                    .map_or_else(|| key.to_pkcs8(), Ok)
                    .map_err(unusable(settings, path))?,
            );
            pair = Some(Pair { private, public: key.public().clone(), path });
        }
        if let Some(path) = &settings.public_key {
            let public =
                PublicKey::from_pem(&read_file(path)?).map_err(unusable(settings, path))?;
            check_kind(settings.algorithm, &public, path)?;
            pair = Some(Pair { private: pair.and_then(|pair| pair.private), public, path });
        }
        pair.ok_or(JwtError::NoKey(settings.algorithm))
    }
}

fn check_kind(algorithm: TokenAlgorithm, key: &PublicKey, path: &Path) -> Result<(), JwtError> {
    let kind = key.kind();
    let fits = match (algorithm, kind) {
        (_, KeyKind::Rsa { bits: bits @ ..RSA_BITS_MIN }) => {
            let source = Invalid::WeakRsa { bits }.into();
            return Err(JwtError::Key { path: path.to_owned(), algorithm, source });
        }
        (TokenAlgorithm::Common(common), KeyKind::Rsa { .. }) => {
            common.family() == AlgorithmFamily::Rsa
        }
        (TokenAlgorithm::Common(Algorithm::ES256), KeyKind::P256)
        | (TokenAlgorithm::Common(Algorithm::ES384), KeyKind::P384)
        | (TokenAlgorithm::Common(Algorithm::EdDSA), KeyKind::Ed25519)
        | (TokenAlgorithm::Es512, KeyKind::P521) => true,
        _ => false,
    };
    if fits { Ok(()) } else { Err(JwtError::Kind { path: path.to_owned(), algorithm, kind }) }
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
