//! Connections to the cluster that the global options describe.

mod readable;
mod regions;
mod store;

use std::collections::{BTreeMap, BTreeSet};
use std::io::IsTerminal as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use metastore_certificates::trust_settings;
use metastore_client::{Client, Config, Reason, Rpc, Tls};
use metastore_proto::etcdserverpb as pb;
use metastore_proto::metastore::v1::Credentials;
use parking_lot::Mutex;
use prost::{DecodeError, Message};
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use crate::calls::{Call, undecodable};
use crate::failure::{Exit, Failure};
use crate::input;
use crate::options::Options;
use crate::output::{Output, Progress, Text, print_json, say, say_part};
pub use store::WatchStream;

/// The size limit of a request, if the options do not set one.
const REQUEST_BYTES_MAX: usize = 2 * 1024 * 1024;

/// What all commands know.
#[derive(Clone, Debug)]
pub struct Context {
    /// The name of the program.
    pub program: String,
    /// Whether this program also contains the server.
    pub is_server: bool,
    pub options: Options,
    /// The options of all commands that the command line contains, by name.
    pub given: BTreeMap<String, String>,
}

/// The members behind the endpoints.
#[derive(Clone, Debug)]
pub struct Cluster {
    pub client: Client,
    request_bytes_max: usize,
    answer_bytes_max: usize,
    /// See [`Cluster::with_progress`].
    progress: Option<Arc<Progress>>,
}

impl Context {
    pub fn output(&self) -> Result<Output, Failure> {
        Output::new(&self.options.write_out, self.options.hex)
    }

    pub fn wants_json(&self) -> bool {
        self.options.write_out == "json"
    }

    /// The same for a command whose output etcdctl prints as text in every format. Its scripts rely on that.
    pub fn adds_json(&self) -> bool {
        self.wants_json() && self.program != "etcdctl"
    }

    /// Prints the result of a command that has only the formats `simple` and `json`.
    pub fn report(&self, text: &Text, json: &serde_json::Value) -> Result<(), Failure> {
        if self.wants_json() { print_json(json) } else { text.print() }
    }

    pub async fn connect(&self) -> Result<Cluster, Failure> {
        self.connect_to(&self.options.endpoints).await
    }

    /// Connects to some of the members.
    pub async fn connect_to(&self, endpoints: &[String]) -> Result<Cluster, Failure> {
        self.open(self.config(endpoints)?).await
    }

    pub async fn connect_one(&self, endpoint: &str) -> Result<Cluster, Failure> {
        self.connect_to(&[endpoint.to_owned()]).await
    }

    /// Connects, and sends one request.
    pub async fn call<M: Call>(&self, request: M) -> Result<M::Response, Failure> {
        self.connect().await?.call(request).await
    }

    /// The same for a request about one member.
    pub async fn call_one<M: Call>(
        &self,
        endpoint: &str,
        request: M,
    ) -> Result<M::Response, Failure> {
        self.connect_one(endpoint).await?.call(request).await
    }

    /// The endpoints of the options, or the client URLs of all members.
    pub async fn endpoints(&self, of_cluster: bool) -> Result<Vec<String>, Failure> {
        if !of_cluster {
            return Ok(self.options.endpoints.clone());
        }
        let members =
            self.connect().await?.call(pb::MemberListRequest { linearizable: true }).await;
        let members = members.map_err(|failure| {
            failure.map_message(|why| {
                format!("failed to fetch endpoints from etcd cluster member list: {why}")
            })
        })?;
        Ok(members.members.into_iter().flat_map(|member| member.client_ur_ls).collect())
    }

    /// Connects with other settings than those of the options.
    pub async fn open(&self, config: Config) -> Result<Cluster, Failure> {
        let client = Client::connect(config).await.map_err(|error| {
            let failure = Failure::from(error);
            match failure.message().starts_with("context deadline") {
                true => failure,
                false => failure.with_exit(Exit::BadConnection),
            }
        })?;
        Ok(self.cluster(client))
    }

    /// A member that may still be starting, because it has no quorum.
    pub fn unchecked(&self, endpoint: &str) -> Result<Cluster, Failure> {
        Ok(self.cluster(Client::unchecked(self.config(&[endpoint.to_owned()])?)?))
    }

    fn cluster(&self, client: Client) -> Cluster {
        let limit = |option: i64, default| match usize::try_from(option) {
            Ok(0) | Err(_) => default,
            Ok(limit) => limit,
        };
        Cluster {
            client,
            request_bytes_max: limit(self.options.max_request_bytes, REQUEST_BYTES_MAX),
            answer_bytes_max: limit(self.options.max_recv_bytes, usize::MAX),
            progress: None,
        }
    }

    /// Whether a connection to this endpoint uses TLS.
    pub fn has_tls(&self, endpoint: &str) -> Result<bool, Failure> {
        let endpoint = endpoint.trim().to_owned();
        Ok(needs_tls(&endpoint) || self.tls_files().read(&[endpoint])?.is_some())
    }

    fn tls_files(&self) -> TlsFiles<'_> {
        TlsFiles {
            authority: self.options.cacert.as_deref(),
            certificate: self.options.cert.as_deref(),
            key: self.options.private_key.as_deref(),
            accepts_any: self.options.insecure_skip_tls_verify,
            is_required: !self.options.insecure_transport,
        }
    }

    /// Whether to ask before something that cannot be undone. Scripts are not asked, and neither are users of `etcdctl`.
    pub fn asks(&self) -> bool {
        let is_seen = std::io::stdin().is_terminal() && std::io::stderr().is_terminal();
        is_seen && !self.options.yes && self.program != "etcdctl"
    }

    /// Asks whether to do this. `what` is a sentence without its end.
    pub fn confirm(&self, what: &str) -> Result<(), Failure> {
        if !self.asks() {
            return Ok(());
        }
        let place = self.describe(&self.options.endpoints);
        say_part(format_args!("{what}. The cluster is {place}. Go on? [y/N] "));
        match input::read_word()?.to_lowercase().as_str() {
            "y" | "yes" => Ok(()),
            _ => Err(Failure::error("nothing was changed")),
        }
    }

    /// These members with the keyspace of the options, for a question.
    pub fn describe(&self, endpoints: &[String]) -> String {
        let endpoints = endpoints.join(",");
        match &self.options.keyspace {
            Some(keyspace) => format!("{endpoints} (keyspace {keyspace})"),
            None => endpoints,
        }
    }

    /// The same options with a time limit for requests of at least `timeout`.
    pub fn waiting_at_least(&self, timeout: Duration) -> Context {
        let mut context = self.clone();
        context.options.command_timeout = timeout.max(self.options.command_timeout);
        context
    }

    /// The same options with another login: `NAME`, `NAME:PASSWORD`, or an empty text for none.
    pub fn with_login(&self, user: &str) -> Context {
        let mut context = self.clone();
        user.clone_into(&mut context.options.user);
        context.options.password.clear();
        context.options.auth_jwt_token.clear();
        context
    }

    /// The same options without the user, and its password for calls that need no quorum. A login would need one.
    pub fn without_login(&self) -> Result<(Context, Option<Credentials>), Failure> {
        let credentials = credentials(&self.options.user, &self.options.password, "Password: ")?;
        let mut context = self.clone();
        context.options.user.clear();
        Ok((context, credentials))
    }

    /// The same options with the password, so that several connections ask for it only once.
    pub fn with_password_asked(&self) -> Result<Context, Failure> {
        let (mut context, credentials) = self.without_login()?;
        if let Some(Credentials { user, password }) = credentials {
            (context.options.user, context.options.password) = (user, password);
        }
        Ok(context)
    }

    /// The settings of the options, for these members. Asks for the password if there is none.
    pub fn config(&self, endpoints: &[String]) -> Result<Config, Failure> {
        let options = &self.options;
        let files =
            [("cert", &options.cert), ("key", &options.private_key), ("cacert", &options.cacert)];
        for (name, file) in files {
            if file.as_deref() == Some("") {
                let message = format!("empty string is passed to --{name} option");
                return Err(Failure::arguments(message));
            }
        }
        let mut config = Config::new(endpoints.iter().map(|endpoint| endpoint.trim()))
            .fail_fast_on_tls()
            .connect_timeout(options.dial_timeout)
            .request_timeout(options.command_timeout)
            .pings(options.keepalive_time, options.keepalive_timeout);
        if let Some(keyspace) = &options.keyspace {
            config = config.keyspace(keyspace);
        }
        if let Some(mut tls) = self.tls_files().read(endpoints)? {
            // Members that were found in DNS have certificates for the domain.
            if let (Some(domain), false) = (&options.discovery_srv, options.insecure_discovery) {
                tls = tls.server_name(domain);
            }
            config = config.tls(tls);
        }
        if !options.auth_jwt_token.is_empty() {
            return Ok(config.token(&options.auth_jwt_token));
        }
        with_user(config, &options.user, &options.password, "Password: ")
    }
}

/// The files of a connection with TLS.
#[derive(Clone, Copy, Debug)]
pub struct TlsFiles<'a> {
    pub authority: Option<&'a str>,
    pub certificate: Option<&'a str>,
    pub key: Option<&'a str>,
    /// Whatever certificate a member has.
    pub accepts_any: bool,
    /// Also for addresses without a scheme.
    pub is_required: bool,
}

impl TlsFiles<'_> {
    /// `None` if the connections do not use TLS.
    pub fn read(self, endpoints: &[String]) -> Result<Option<Tls>, Failure> {
        let is_plain = endpoints.iter().all(|endpoint| endpoint.trim().starts_with("http://"));
        let files = [self.authority, self.certificate, self.key];
        let is_secure = endpoints.iter().any(|endpoint| needs_tls(endpoint));
        let needs_no_file = self.is_required || self.accepts_any && is_secure;
        let has_defaults = is_plain || !needs_no_file && files.iter().all(Option::is_none);
        if self.authority.is_none() && (is_secure || !has_defaults) {
            warn_of_skipped_system_cas();
        }
        if has_defaults {
            return Ok(None);
        }
        let read = |path: &str| {
            std::fs::read(path).map_err(|error| {
                let failure = Failure::arguments(format!("open {path}: {error}"));
                failure.advise("Check the paths in --cacert, --cert and --key.")
            })
        };
        let mut tls = Tls::new();
        if self.accepts_any {
            tls = tls.accept_any_certificate();
        }
        if let Some(authority) = self.authority {
            let pem = read(authority)?;
            warn_of_skipped_cas(&pem);
            tls = tls.authority(pem);
        }
        match (self.certificate, self.key) {
            (Some(certificate), Some(key)) => tls = tls.identity(read(certificate)?, read(key)?),
            (None, None) => {}
            _ => return Err(Failure::arguments("--cert and --key belong together")),
        }
        Ok(Some(tls))
    }
}

fn warn_of_skipped_system_cas() {
    // A pipe can be read only once, which the client does.
    let path = std::env::var_os("SSL_CERT_FILE").filter(|path| Path::new(path).is_file());
    warn_of_skipped_cas(&path.and_then(|path| std::fs::read(path).ok()).unwrap_or_default());
}

/// Warns once of each CA with trust settings, although a command may read its file for each member.
pub fn warn_of_skipped_cas(pem: &[u8]) {
    static PRINTED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    for warning in trust_settings::warnings(pem) {
        if PRINTED.lock().insert(warning.clone()) {
            say(format_args!("Warning: {warning}"));
        }
    }
}

fn needs_tls(endpoint: &str) -> bool {
    ["https://", "unixs:"].iter().any(|scheme| endpoint.trim().starts_with(scheme))
}

/// Adds the name and the password of a user. Asks for the password if there is none.
pub fn with_user(
    config: Config,
    user: &str,
    password: &str,
    prompt: &str,
) -> Result<Config, Failure> {
    Ok(match credentials(user, password, prompt)? {
        Some(Credentials { user, password }) => config.user(user, password),
        None => config,
    })
}

fn credentials(user: &str, password: &str, prompt: &str) -> Result<Option<Credentials>, Failure> {
    let (user, password) = match user.split_once(':') {
        _ if user.is_empty() => return Ok(None),
        _ if !password.is_empty() => (user, password.to_owned()),
        Some((name, password)) => (name, password.to_owned()),
        None => (user, input::password(prompt)?),
    };
    Ok(Some(Credentials { user: user.to_owned(), password }))
}

impl Cluster {
    /// Sends a request and returns the whole answer.
    pub fn call<M: Call>(&self, request: M) -> impl Future<Output = Result<M::Response, Failure>> {
        self.call_path(request.rpc(), M::METHOD.path(), request.encode_to_vec())
    }

    async fn call_path<R: Message + Default>(
        &self,
        rpc: Rpc,
        path: &'static str,
        request: Vec<u8>,
    ) -> Result<R, Failure> {
        let response = self.call_encoded(rpc, path, request).await?;

        let response = R::decode(response).map_err(decoding_failure)?;
        self.check_response_size(response.encoded_len())?;
        Ok(response)
    }

    async fn call_encoded(
        &self,
        rpc: Rpc,
        path: &'static str,
        request: Vec<u8>,
    ) -> Result<Bytes, Failure> {
        self.check_request_size(request.len())?;

        let last = Mutex::new(None);
        let record = |status: &Status| *last.lock() = Some(status.clone());
        let result = self.client.call_encoded(rpc, path, request.into(), &record).await;
        result.map_err(|error| Failure::request(&error, last.lock().as_ref()))
    }

    /// Reads a key, which needs a majority of the members.
    pub async fn check_read(&self) -> Result<(), Failure> {
        match self.call(pb::RangeRequest { key: "health".into(), ..Default::default() }).await {
            // The leader has confirmed the read before the user was rejected.
            Err(failure) if !failure.is(Reason::PermissionDenied) => Err(failure),
            _ => Ok(()),
        }
    }

    /// [`Cluster::call`] for a request that is not in the table of calls.
    pub async fn call_with<M, R, A>(
        &self,
        rpc: Rpc,
        message: M,
        send: impl Fn(Channel, Request<M>) -> A,
    ) -> Result<R, Failure>
    where
        M: Message + Clone,
        R: Message,
        A: Future<Output = Result<Response<R>, Status>>,
    {
        self.check_request_size(message.encoded_len())?;
        let answer = self.open(rpc, message, send).await?;
        self.check_response_size(answer.encoded_len())?;
        Ok(answer)
    }

    fn check_request_size(&self, bytes: usize) -> Result<(), Failure> {
        if bytes > self.request_bytes_max {
            let limit = self.request_bytes_max;
            let what = format!("trying to send message larger than max ({bytes} vs. {limit})");
            return Err(Failure::request_limit(&what)
                .advise("`--max-request-bytes` raises the limit of this client."));
        }
        Ok(())
    }

    fn check_response_size(&self, bytes: usize) -> Result<(), Failure> {
        if bytes > self.answer_bytes_max {
            let limit = self.answer_bytes_max;
            let what = format!("grpc: received message larger than max ({bytes} vs. {limit})");
            return Err(Failure::request_limit(&what)
                .advise("`--max-recv-bytes` raises the limit of this client."));
        }
        Ok(())
    }

    /// Opens a stream of answers.
    pub async fn open<M, R, A>(
        &self,
        rpc: Rpc,
        message: M,
        send: impl Fn(Channel, Request<M>) -> A,
    ) -> Result<R, Failure>
    where
        M: Clone,
        A: Future<Output = Result<Response<R>, Status>>,
    {
        // The errors of the client do not contain the code, which is part of some messages.
        let last = Mutex::new(None);
        let recorded = |channel, request| {
            let answer = send(channel, request);
            async {
                answer.await.inspect_err(|status| {
                    *last.lock() = Some(status.clone());
                })
            }
        };
        let result = self.client.call(rpc, message, recorded).await;
        result.map_err(|error| {
            let last = last.lock();
            Failure::request(&error, last.as_ref())
        })
    }
}

fn decoding_failure(error: DecodeError) -> Failure {
    let status = Status::internal(error.to_string());
    Failure::request(&undecodable(error), Some(&status))
}
