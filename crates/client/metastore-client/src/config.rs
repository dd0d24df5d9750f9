//! The settings of a client: endpoints, keyspace, user, TLS, time limits.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use metastore_certificates::{AnyCertificate, Authorities, Identity};
use rustls::ClientConfig;
use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::CryptoProvider;

use crate::error::Source;

/// The default time limit of a request, with all its attempts. A member itself gives up after 7 seconds.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The default time limit of a connection attempt.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The interval of pings while requests are running. Members refuse more than one in 5 seconds.
const PING_INTERVAL: Duration = Duration::from_secs(10);
/// The time to answer a ping. Then the connection is closed.
const PING_TIMEOUT: Duration = Duration::from_secs(5);

/// The settings of a [`Client`](crate::Client).
///
/// ```no_run
/// # async fn example() -> Result<(), metastore_client::Error> {
/// use metastore_client::{Client, Config};
///
/// let config = Config::new(["10.0.0.1:2379", "10.0.0.2:2379"]).user("alice", "secret");
/// let client = Client::connect(config).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Config {
    pub(crate) endpoints: Vec<String>,
    pub(crate) keyspace: Option<String>,
    pub(crate) credentials: Option<Credentials>,
    pub(crate) token: Option<Token>,
    pub(crate) tls: Option<Tls>,
    pub(crate) fails_fast_on_tls: bool,
    pub(crate) connect_timeout: Duration,
    pub(crate) request_timeout: Duration,
    pub(crate) rate_limit_wait: Duration,
    pub(crate) ping_interval: Duration,
    pub(crate) ping_timeout: Duration,
}

impl Config {
    /// The addresses of one or more members: `host:port`, `http://host:port` or `https://host:port`. A socket
    /// file is `unix://path`, or `unixs://path` with TLS.
    ///
    /// ```
    /// # use metastore_client::Config;
    /// let config = Config::new((1..=3).map(|number| format!("https://db{number}.example:2379")));
    /// ```
    pub fn new<E: Into<String>>(endpoints: impl IntoIterator<Item = E>) -> Config {
        Config {
            endpoints: endpoints.into_iter().map(Into::into).collect(),
            keyspace: None,
            credentials: None,
            token: None,
            tls: None,
            fails_fast_on_tls: false,
            connect_timeout: CONNECT_TIMEOUT,
            request_timeout: REQUEST_TIMEOUT,
            rate_limit_wait: Duration::ZERO,
            ping_interval: PING_INTERVAL,
            ping_timeout: PING_TIMEOUT,
        }
    }

    /// Sends all requests to this keyspace, also the login. The port, server name or certificate of a keyspace needs no such setting.
    ///
    /// etcd and releases without keyspaces get no request: the client fails with
    /// [`Reason::KeyspacesNotSupported`](crate::Reason::KeyspacesNotSupported).
    ///
    /// ```
    /// # use metastore_client::Config;
    /// let config = Config::from("db.example:2379").keyspace("shop");
    /// ```
    #[must_use]
    pub fn keyspace(mut self, name: impl Into<String>) -> Config {
        self.keyspace = Some(name.into());
        self
    }

    /// Logs in as this user. The client logs in again when the login has expired.
    ///
    /// ```
    /// # use metastore_client::Config;
    /// let password = std::env::var("METASTORE_PASSWORD").unwrap_or_default();
    /// let config = Config::from("db.example:2379").user("payment", password);
    /// ```
    #[must_use]
    pub fn user(mut self, name: impl Into<String>, password: impl Into<String>) -> Config {
        self.credentials = Some(Credentials { name: name.into(), password: password.into() });
        self
    }

    /// Sends this token with each request, for example a JSON web token that another service has signed. It is not renewed.
    ///
    /// ```no_run
    /// # fn example() -> std::io::Result<()> {
    /// use metastore_client::Config;
    ///
    /// let token = std::fs::read_to_string("/run/secrets/token")?;
    /// let config = Config::from("db.example:2379").token(token.trim());
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn token(mut self, token: impl Into<String>) -> Config {
        self.token = Some(Token(token.into()));
        self
    }

    /// Connects with TLS.
    ///
    /// ```
    /// # use metastore_client::{Config, Tls};
    /// let config = Config::from("db.example:2379").tls(Tls::new());
    /// ```
    #[must_use]
    pub fn tls(mut self, tls: Tls) -> Config {
        self.tls = Some(tls);
        self
    }

    /// Ends a request at once with [`Error::Unreachable`](crate::Error::Unreachable) if no endpoint
    /// has worked yet, and each has an error of TLS that will not pass, such as an unknown CA. By
    /// default, the client tries again until the [`request_timeout`](Config::request_timeout).
    ///
    /// ```
    /// # use metastore_client::Config;
    /// let interactive = Config::from("https://db.example:2379").fail_fast_on_tls();
    /// ```
    #[must_use]
    pub fn fail_fast_on_tls(mut self) -> Config {
        self.fails_fast_on_tls = true;
        self
    }

    /// The time limit of a connection attempt, including the lookup of the name; 2 seconds by default.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use metastore_client::Config;
    /// let same_rack = Config::from("10.0.0.1:2379").connect_timeout(Duration::from_millis(200));
    /// ```
    #[must_use]
    pub fn connect_timeout(mut self, timeout: Duration) -> Config {
        self.connect_timeout = timeout;
        self
    }

    /// The time limit of a request with all its attempts; 10 seconds by default.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use metastore_client::Config;
    /// // A job in the night can wait while the cluster is upgraded.
    /// let patient = Config::from("10.0.0.1:2379").request_timeout(Duration::from_secs(300));
    /// ```
    #[must_use]
    pub fn request_timeout(mut self, timeout: Duration) -> Config {
        self.request_timeout = timeout;
        self
    }

    /// Repeats a request for up to `wait` while members reject it with [`Reason::RateExceeded`](crate::Reason::RateExceeded).
    /// That time does not count for the [`request_timeout`](Config::request_timeout). By default, such a request fails at once.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use metastore_client::Config;
    /// let bulk_load = Config::from("10.0.0.1:2379").rate_limit_wait(Duration::from_secs(60));
    /// ```
    #[must_use]
    pub fn rate_limit_wait(mut self, wait: Duration) -> Config {
        self.rate_limit_wait = wait;
        self
    }

    /// Pings a member that has sent nothing for `interval` while a request or a stream is open, and closes the connection if
    /// the answer takes longer than `timeout`; 10 and 5 seconds by default.
    ///
    /// An interval of zero means no pings. Any other one is at least 10 seconds, because etcd closes connections with many pings.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use metastore_client::Config;
    /// let far_away = Config::from("db.example:2379").pings(Duration::from_secs(30), Duration::from_secs(20));
    /// ```
    #[must_use]
    pub fn pings(mut self, interval: Duration, timeout: Duration) -> Config {
        self.ping_interval =
            if interval.is_zero() { interval } else { interval.max(PING_INTERVAL) };
        self.ping_timeout = timeout;
        self
    }
}

/// One address, or several with commas in between, as in `etcdctl --endpoints`.
impl From<&str> for Config {
    fn from(endpoints: &str) -> Config {
        Config::new(endpoints.split(',').map(str::trim).filter(|endpoint| !endpoint.is_empty()))
    }
}

impl From<String> for Config {
    fn from(endpoints: String) -> Config {
        Config::from(endpoints.as_str())
    }
}

#[derive(Clone)]
pub(crate) struct Token(pub(crate) String);

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token")
    }
}

#[derive(Clone)]
pub(crate) struct Credentials {
    pub(crate) name: String,
    pub(crate) password: String,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").field("name", &self.name).finish_non_exhaustive()
    }
}

/// The certificates of a connection, in PEM format.
///
/// ```no_run
/// # fn example() -> std::io::Result<()> {
/// use metastore_client::{Config, Tls};
///
/// let tls = Tls::new()
///     .authority(std::fs::read("ca.pem")?)
///     .identity(std::fs::read("client.pem")?, std::fs::read("client.key")?);
/// let config = Config::new(["db.example:2379"]).tls(tls);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Default)]
pub struct Tls {
    authority: Option<Vec<u8>>,
    identity: Option<(Vec<u8>, Vec<u8>)>,
    pub(crate) server_name: Option<String>,
    accepts_any_certificate: bool,
}

impl Tls {
    /// Trusts the authorities of the system.
    ///
    /// ```
    /// # use metastore_client::{Config, Tls};
    /// let config = Config::from("https://db.example:2379").tls(Tls::new());
    /// ```
    #[must_use]
    pub fn new() -> Tls {
        Tls::default()
    }

    /// Trusts these authorities instead of those of the system.
    ///
    /// ```no_run
    /// # fn example() -> std::io::Result<()> {
    /// # use metastore_client::Tls;
    /// let tls = Tls::new().authority(std::fs::read("/etc/metastore/ca.pem")?);
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn authority(mut self, certificates: impl Into<Vec<u8>>) -> Tls {
        self.authority = Some(certificates.into());
        self
    }

    /// The certificate and the key of this client.
    ///
    /// ```no_run
    /// # fn example() -> std::io::Result<()> {
    /// # use metastore_client::Tls;
    /// let (certificate, key) = (std::fs::read("payment.pem")?, std::fs::read("payment.key")?);
    /// let tls = Tls::new().identity(certificate, key);
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn identity(mut self, certificate: impl Into<Vec<u8>>, key: impl Into<Vec<u8>>) -> Tls {
        self.identity = Some((certificate.into(), key.into()));
        self
    }

    /// The name in the certificate of the server, if it is not the host of the endpoint.
    ///
    /// ```
    /// # use metastore_client::{Config, Tls};
    /// // Through a tunnel to the server.
    /// let config = Config::from("localhost:12379").tls(Tls::new().server_name("db.example"));
    /// ```
    #[must_use]
    pub fn server_name(mut self, name: impl Into<String>) -> Tls {
        self.server_name = Some(name.into());
        self
    }

    /// Accepts every certificate of a server, and so every server that pretends to be a member. For tests only.
    ///
    /// ```
    /// # use metastore_client::Tls;
    /// let for_tests = Tls::new().accept_any_certificate();
    /// ```
    #[must_use]
    pub fn accept_any_certificate(mut self) -> Tls {
        self.accepts_any_certificate = true;
        self
    }

    /// Reads the certificates and the key.
    pub(crate) fn client_config(&self) -> Result<ClientConfig, Source> {
        let verifier: Arc<dyn ServerCertVerifier> = match &self.authority {
            _ if self.accepts_any_certificate => Arc::new(AnyCertificate),
            Some(certificates) => Arc::new(Authorities::from_pem(certificates)?),
            None => Arc::new(Authorities::of_the_system().ok_or("the system trusts no CA")?),
        };
        // A program may have chosen its cipher suites.
        let provider = CryptoProvider::get_default().cloned();
        let provider = provider.unwrap_or_else(|| Arc::new(metastore_certificates::provider()));
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .dangerous()
            .with_custom_certificate_verifier(verifier);
        let mut config = match &self.identity {
            Some((certificate, key)) => builder
                .with_client_cert_resolver(Identity::from_pem(certificate, key)?.into_resolver()),
            None => builder.with_no_client_auth(),
        };
        config.alpn_protocols = vec![b"h2".to_vec()];
        Ok(config)
    }
}

/// Keys are secret.
impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls").field("server_name", &self.server_name).finish_non_exhaustive()
    }
}

#[test]
fn secrets_are_not_printed() {
    let tls = Tls::new().identity("certificate", "secret");
    let text =
        format!("{:?}", Config::from("a:1, b:2").user("alice", "secret").token("secret").tls(tls));
    assert!(text.contains("alice") && text.contains(r#"["a:1", "b:2"]"#), "{text}");
    assert!(!text.contains("secret"), "{text}");
}
