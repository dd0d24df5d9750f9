//! JSON web tokens, which members sign and verify without asking each other.
//!
//! A token names its user, and the revision of users and roles when it was issued. After any change of them it is no longer
//! accepted for keys, so that it needs no list of revoked tokens. `--auth-token` names the algorithm and the keys.
//!
//! That revision repeats after the cluster has lost entries. So a token also has the id of the password that it was issued for.
//!
//! The format of tokens and the algorithms are those of the library `jsonwebtoken`, which calls AWS-LC. That library lacks ES512,
//! so `es512.rs` has its format.

mod es512;
mod keys;

use std::future::pending;
use std::panic::resume_unwind;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use arc_swap::ArcSwap;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use config::{JwtSettings, chain};
use conventions::sha256;
pub use keys::JwtError;
use keys::Keys;
use serde::{Deserialize, Serialize};
use state::auth::Auth;
use state::command::User;
use thread_group::task;
use tls::changed_files::{ChangedFiles, TLS_FILES_INTERVAL};
use tokio_util::sync::CancellationToken;

pub struct JwtTokens {
    settings: JwtSettings,
    keys: ArcSwap<Keys>,
}

/// Whom a token was issued to.
#[derive(Debug, PartialEq)]
pub(crate) struct Login {
    pub(crate) user: User,
    /// Tokens of etcd, of earlier releases and of other programs have none.
    password_id: Option<String>,
}

/// The contents of a token, with etcd's names.
#[derive(Debug, Deserialize, Serialize)]
struct Claims {
    username: String,
    revision: u64,
    /// The cluster id of a tenant. Keyspaces and even clusters share the keys, so this keeps the `root` of one from being that of others.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    keyspace: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    password_id: Option<String>,
    /// The library verifies it, and accepts the fractions of a second that other programs write.
    #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
    exp: Option<u64>,
}

impl JwtTokens {
    /// Reads the keys.
    ///
    /// # Errors
    /// A key cannot be used.
    pub fn new(settings: JwtSettings) -> Result<JwtTokens, JwtError> {
        let keys = ArcSwap::from_pointee(Keys::read(&settings)?);
        Ok(JwtTokens { settings, keys })
    }

    /// Reads the keys again when their files change. The old ones stay in use if the new ones cannot be used.
    pub async fn watch_files(&self, stop: CancellationToken) {
        let JwtSettings { public_key, private_key, .. } = &self.settings;
        let paths = public_key.iter().chain(private_key).cloned().collect();
        let mut files = on_another_thread(|| ChangedFiles::new(paths)).await;
        // They may have changed since the start.
        let mut have_changed = true;
        while !stop.is_cancelled() {
            if std::mem::take(&mut have_changed) {
                let settings = self.settings.clone();
                match on_another_thread(move || Keys::read(&settings)).await {
                    Ok(keys) => self.keys.store(Arc::new(keys)),
                    Err(error) => {
                        let (files, error) = (files.names(), chain(&error));
                        tracing::error!(files, error, "the changed keys of tokens cannot be used");
                    }
                }
            }
            // A stop is not delayed.
            let _ = tokio::time::timeout(TLS_FILES_INTERVAL, stop.cancelled()).await;
            let look = move || (files.look(), files);
            (have_changed, files) = on_another_thread(look).await;
            if have_changed {
                tracing::info!(files = files.names(), "the keys of tokens have changed");
            }
        }
    }

    /// Signs a token, for `default` or the tenant with a cluster id. `None` if this member has no key for that.
    pub(crate) fn issue(&self, tenant: Option<u64>, login: Login) -> Option<String> {
        let expires = SystemTime::now() + self.settings.ttl;
        let exp = expires.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let Login { user: User { name: username, auth_revision: revision }, password_id } = login;
        let claims = Claims { username, revision, keyspace: tenant, password_id, exp: Some(exp) };
        self.keys.load().sign(&claims)
    }

    /// Returns the user of a token; `None` if it is not valid in this keyspace.
    pub(crate) fn verify(&self, tenant: Option<u64>, token: &[u8]) -> Option<Login> {
        let Claims { username: name, revision: auth_revision, keyspace: own, password_id, .. } =
            self.keys.load().verify(token)?;
        (own == tenant).then_some(Login { user: User { name, auth_revision }, password_id })
    }
}

impl Login {
    pub(crate) fn new(auth: &Auth, name: String) -> Login {
        let password_id = password_id(auth, &name);
        Login { user: User { name, auth_revision: auth.revision }, password_id }
    }

    /// Whether it is that of another user with the same name, or of a password that the user no longer has.
    pub(crate) fn has_other_password(&self, auth: &Auth) -> bool {
        self.password_id.is_some() && self.password_id != password_id(auth, &self.user.name)
    }
}

/// The hash of a password contains a random salt. So a later user with the same password has
/// another id, and nobody can test a guessed password with it.
fn password_id(auth: &Auth, user: &str) -> Option<String> {
    const ID_BYTES: usize = 12;
    let digest = sha256([&auth.user(user)?.row.password_hash]);
    Some(BASE64_URL_SAFE_NO_PAD.encode(&digest[..ID_BYTES]))
}

/// Reads files: a file system that hangs must not stop anything else.
async fn on_another_thread<T: Send + 'static>(read: impl FnOnce() -> T + Send + 'static) -> T {
    match task::spawn_blocking(read).await {
        Ok(read) => read,
        Err(failed) if failed.is_panic() => resume_unwind(failed.into_panic()),
        // The process ends.
        Err(_) => pending().await,
    }
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::path::Path;
    use std::process::Command;
    use std::sync::mpsc;
    use std::time::Duration;

    use config::TokenAlgorithm;
    use jsonwebtoken::{Algorithm, EncodingKey, Header, encode};
    use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256, PKCS_ECDSA_P384_SHA384, PKCS_ED25519};

    use testkit::certificate::Certificate;

    use super::*;

    fn tokens(algorithm: Algorithm, private_key: &[u8]) -> JwtTokens {
        tokens_with(TokenAlgorithm::Common(algorithm), private_key)
    }

    fn tokens_with(algorithm: TokenAlgorithm, private_key: &[u8]) -> JwtTokens {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("key");
        std::fs::write(&path, private_key).expect("write the key");
        let ttl = Duration::from_secs(60);
        let private_key = Some(path);
        JwtTokens::new(JwtSettings { algorithm, public_key: None, private_key, ttl })
            .expect("a key")
    }

    fn ada() -> Login {
        Login { user: User { name: "ada".to_owned(), auth_revision: 7 }, password_id: None }
    }

    #[test]
    fn tokens_of_each_kind_of_key_are_verified() {
        let pem = |algorithm| KeyPair::generate_for(algorithm).expect("a key").serialize_pem();
        // A public one, from the tests of `jsonwebtoken`.
        let rsa = || include_str!("jwt/test_key.pem").to_owned();
        for (algorithm, key) in [
            (Algorithm::RS256, rsa()),
            (Algorithm::RS384, rsa()),
            (Algorithm::RS512, rsa()),
            (Algorithm::PS256, rsa()),
            (Algorithm::PS384, rsa()),
            (Algorithm::PS512, rsa()),
            (Algorithm::ES256, pem(&PKCS_ECDSA_P256_SHA256)),
            (Algorithm::ES384, pem(&PKCS_ECDSA_P384_SHA384)),
            (Algorithm::EdDSA, pem(&PKCS_ED25519)),
            (Algorithm::HS256, "secret".to_owned()),
            (Algorithm::HS384, "secret".to_owned()),
            (Algorithm::HS512, "secret".to_owned()),
        ]
        .map(|(algorithm, key)| (TokenAlgorithm::Common(algorithm), key))
        .into_iter()
        .chain([(TokenAlgorithm::Es512, es512::tests::KEY.to_owned())])
        {
            let tokens = tokens_with(algorithm, key.as_bytes());
            let token = tokens.issue(None, ada()).expect("it has a private key");
            assert_eq!(tokens.verify(None, token.as_bytes()), Some(ada()), "{algorithm}");
            let changed = token.replacen('.', ".A", 1);
            assert_eq!(tokens.verify(None, changed.as_bytes()), None, "{algorithm}");
        }
    }

    #[test]
    fn a_shared_secret_verifies_as_it_is_seen_and_as_it_is_saved() {
        let file = "\u{feff}secret\r\n";
        let member = tokens(Algorithm::HS256, file.as_bytes());
        for (secret, is_valid) in [(file, true), ("secret", true), ("other", false)] {
            let token =
                tokens(Algorithm::HS256, secret.as_bytes()).issue(None, ada()).expect("a token");
            assert_eq!(member.verify(None, token.as_bytes()).is_some(), is_valid, "{secret:?}");
        }
    }

    /// Each line has an algorithm, the file of its key, and a recorded token that is valid for 200
    /// years.
    #[test]
    fn tokens_of_an_earlier_release_are_valid() {
        let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/tokens");
        let list = std::fs::read_to_string(directory.join("0.1.0.txt")).expect("the tokens");
        assert_eq!(list.lines().count(), 19);
        for line in list.lines() {
            let [name, key, token] = line.split(' ').collect::<Vec<_>>()[..] else {
                panic!("{line}")
            };
            let algorithm = name.parse().map_or(TokenAlgorithm::Es512, TokenAlgorithm::Common);
            let tokens = tokens_with(algorithm, &std::fs::read(directory.join(key)).expect(key));
            assert_eq!(tokens.verify(None, token.as_bytes()).expect(line).user.name, "root");
        }
    }

    /// Tokens with a private and a public key, each of which may be missing.
    fn with_keys(
        algorithm: TokenAlgorithm,
        keys: [Option<Vec<u8>>; 2],
    ) -> Result<JwtTokens, String> {
        let folder = tempfile::tempdir().expect("a folder");
        let write = |name, key: Option<Vec<u8>>| {
            let path = folder.path().join(name);
            std::fs::write(&path, key?).expect("write the key");
            Some(path)
        };
        let [private, public] = keys;
        let (private_key, public_key) = (write("private", private), write("public", public));
        let ttl = Duration::from_secs(60);
        JwtTokens::new(JwtSettings { algorithm, public_key, private_key, ttl })
            .map_err(|error| chain(&error))
    }

    /// Anyone could sign with it. etcd rejects it too.
    #[test]
    fn an_empty_secret_is_rejected() {
        let algorithm = TokenAlgorithm::Common(Algorithm::HS256);
        let error = with_keys(algorithm, [Some(Vec::new()), None]).err().expect("an error");

        assert!(error.ends_with("for HS256: the file is empty"), "{error}");
    }

    #[test]
    fn keys_may_be_large_or_sec_1_and_a_certificate_may_be_the_public_key() {
        for (algorithm, key) in [
            (TokenAlgorithm::Common(Algorithm::ES256), "key=P-256"),
            (TokenAlgorithm::Common(Algorithm::ES384), "key=P-384"),
            (TokenAlgorithm::Es512, "key=P-521"),
            (TokenAlgorithm::Common(Algorithm::RS256), "key=8192"),
            (TokenAlgorithm::Common(Algorithm::PS512), "key=8192"),
            (TokenAlgorithm::Common(Algorithm::EdDSA), "key=ed25519"),
        ] {
            let own = Certificate::root("tokens", key);
            let issuer = with_keys(algorithm, [Some(own.key_pem()), None]).expect(key);
            let token = issuer.issue(None, ada()).expect("it has a private key");
            for public in [own.pem(), own.key.public_pem()] {
                let verifier = with_keys(algorithm, [None, Some(public)]).expect(key);
                assert_eq!(verifier.verify(None, token.as_bytes()), Some(ada()), "{algorithm}");
            }
        }
    }

    #[test]
    fn a_weak_key_or_one_of_another_algorithm_is_rejected_by_name() {
        for (algorithm, key, reason) in [
            (TokenAlgorithm::Common(Algorithm::RS256), "key=1024", "1024 bits is too weak"),
            (TokenAlgorithm::Common(Algorithm::RS256), "key=P-256", "for RS256: its type is P-256"),
            (TokenAlgorithm::Common(Algorithm::ES256), "key=P-384", "for ES256: its type is P-384"),
            (TokenAlgorithm::Es512, "key=ed25519", "for ES512: its type is Ed25519"),
        ] {
            let own = Certificate::root("tokens", key);
            for keys in [[Some(own.key_pem()), None], [None, Some(own.pem())]] {
                let error = with_keys(algorithm, keys).err().expect(reason);
                assert!(error.contains(reason), "{error}");
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_changed_key_is_used_and_a_broken_one_is_not() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("key");
        let key = || KeyPair::generate_for(&PKCS_ED25519).expect("a key").serialize_pem();
        let first = key();
        std::fs::write(&path, &first).expect("write the key");
        let algorithm = TokenAlgorithm::Common(Algorithm::EdDSA);
        let ttl = Duration::from_secs(60);
        let private_key = Some(path.clone());
        let settings = JwtSettings { algorithm, public_key: None, private_key, ttl };
        let tokens = Arc::new(JwtTokens::new(settings).expect("a key"));
        let old = tokens.issue(None, ada()).expect("it has a private key");
        let watched = Arc::clone(&tokens);
        tokio::spawn(async move { watched.watch_files(CancellationToken::new()).await });
        for (text, is_old_valid) in [("broken", true), (&key(), false), (&first, true)] {
            tokio::time::sleep(TLS_FILES_INTERVAL).await;
            std::fs::write(&path, text).expect("write the key");
            tokio::time::sleep(TLS_FILES_INTERVAL * 4).await;
            assert_eq!(tokens.verify(None, old.as_bytes()).is_some(), is_old_valid, "{text}");
        }
    }

    #[tokio::test]
    async fn a_key_file_that_hangs_holds_up_nothing_else() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("key");
        std::fs::write(&path, "secret").expect("write the key");
        let algorithm = TokenAlgorithm::Common(Algorithm::HS256);
        let (private_key, ttl) = (Some(path.clone()), Duration::from_secs(60));
        let settings = JwtSettings { algorithm, public_key: None, private_key, ttl };
        let tokens = JwtTokens::new(settings).expect("a key");
        // Whoever reads a pipe waits until somebody writes to it.
        std::fs::remove_file(&path).expect("removed");
        let made = Command::new("mkfifo").arg(&path).status().expect("it starts");
        assert!(made.success());
        let write = |path: &Path| drop(File::options().read(true).write(true).open(path));

        let (free, is_free) = mpsc::channel();
        let pipe = path.clone();
        let watchdog = std::thread::spawn(move || {
            let is_free = is_free.recv_timeout(Duration::from_secs(10)).is_ok();
            write(&pipe);
            is_free
        });
        let stop = CancellationToken::new();
        let stopped = stop.clone();
        let watching = tokio::spawn(async move { tokens.watch_files(stopped).await });
        tokio::task::yield_now().await;
        // It fails if the watchdog has given up.
        let _ = free.send(());
        assert!(watchdog.join().expect("no panic"), "the thread waits for the file");
        stop.cancel();
        while !watching.is_finished() {
            write(&path);
            tokio::task::yield_now().await;
        }
    }

    #[test]
    fn the_end_of_a_token_may_be_a_fraction_of_a_second() {
        let ours = tokens(Algorithm::HS256, b"secret");
        let key = EncodingKey::from_secret(b"secret").expect("a key");
        for (exp, expected) in [(1e12 + 0.5, Some(ada())), (1.5, None)] {
            let claims = serde_json::json!({ "username": "ada", "revision": 7, "exp": exp });
            let token = encode(&Header::default(), &claims, &key).expect("signed");
            assert_eq!(ours.verify(None, token.as_bytes()), expected, "{exp}");
        }
    }

    #[test]
    fn a_token_of_another_key_algorithm_or_time_is_not_valid() {
        let ours = tokens(Algorithm::HS256, b"secret");
        for other in [tokens(Algorithm::HS256, b"other"), tokens(Algorithm::HS512, b"secret")] {
            let token = other.issue(None, ada()).expect("it has a secret");
            assert_eq!(ours.verify(None, token.as_bytes()), None);
        }
        let claims = |exp| Claims {
            username: "ada".to_owned(),
            revision: 7,
            keyspace: None,
            password_id: None,
            exp,
        };
        let key = EncodingKey::from_secret(b"secret").expect("a key");
        for (exp, expected) in [(None, Some(ada())), (Some(1), None), (Some(1 << 40), Some(ada()))]
        {
            let token = encode(&Header::default(), &claims(exp), &key).expect("signed");
            assert_eq!(ours.verify(None, token.as_bytes()), expected, "{exp:?}");
        }
        // `{"alg":"none"}`, `{"username":"ada","revision":7}` and no signature.
        let unsigned = b"eyJhbGciOiJub25lIn0.eyJ1c2VybmFtZSI6ImFkYSIsInJldmlzaW9uIjo3fQ.";
        assert_eq!(ours.verify(None, unsigned), None);
        assert_eq!(ours.verify(None, b"no token"), None);
    }
}
