//! The path of every request: choose a member, add the token, send, and try again where that is harmless.
//!
//! ```text
//! ask  ──▶ Endpoints::choose ▶ send ──┬─ answer ─────────────────────────▶ caller
//!             ▲                       ├─ expired token ──▶ Login::renew ─▶ send again
//!             └── another member ◀────┴─ failure ──▶ could it happen twice? ──▶ error
//! ```
//!
//! A request that changes something is repeated only if no member has executed it: there was no connection, or the
//! member has refused the request before it did anything. Reads are repeated after every broken connection.

mod endpoints;
mod failure;
mod handshake;
mod health;
mod keyspace;
mod login;
mod pause;
mod requests;
mod rpc;
mod socket_file;
mod task;
mod tls_connector;

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures_core::future::BoxFuture;
use metastore_proto::calls::Method;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::auth_client::AuthClient;
use metastore_proto::grpc::health::v1::HealthCheckRequest;
use metastore_proto::grpc::health::v1::health_client::HealthClient;
use tokio::time::{Instant, sleep_until, timeout_at};
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use crate::config::{Config, Credentials};
use crate::error::{Error, Reason};
use crate::limits::DURATION_MAX;
pub(crate) use endpoints::ChosenEndpoint;
use endpoints::Endpoints;
use failure::Failure;
use login::{Login, Token};
pub(crate) use pause::{Pause, until_answered};
pub(crate) use requests::Requests;
pub use rpc::Rpc;
use rpc::request;
pub(crate) use rpc::{Repeat, send};
pub(crate) use task::{Resumable, Task};

/// A login changes nothing if the user lacks a permission, so that more attempts are useless.
const LOGINS_MAX: u32 = 3;

/// The connections to the members. The last clone of the client closes them.
#[derive(Debug)]
pub(crate) struct Connection {
    config: Config,
    /// The list can be replaced. Requests that are running keep the old one.
    current: Mutex<CheckedEndpoints>,
    login: Option<Login>,
    /// For requests without a login.
    token: Token,
}

#[derive(Debug)]
struct CheckedEndpoints {
    endpoints: Arc<Endpoints>,
    /// Only if there are several.
    _health_checks: Option<Task>,
}

/// An answer, and the endpoint that gave it.
pub(crate) struct Answer<R> {
    pub(crate) value: R,
    pub(crate) endpoint: ChosenEndpoint,
}

/// When a request is sent again, and for how long.
struct Retries {
    deadline: Instant,
    pause: Pause,
    /// The end of the wait for a rate limit, once a member has reported one.
    limited_until: Option<Instant>,
}

impl Connection {
    /// Its first request connects.
    pub(crate) fn new(config: Config) -> Result<Connection, Error> {
        let current = Mutex::new(CheckedEndpoints::new(&config)?);
        let login = config.credentials.clone().map(Login::new);
        let token = Token::given(&config)?;
        Ok(Connection { config, current, login, token })
    }

    /// Waits until a member answers, and logs in. Only this crate compiles the boxed future.
    pub(crate) fn open(config: Config) -> BoxFuture<'static, Result<Connection, Error>> {
        Box::pin(async move {
            let connection = Connection::new(config)?;
            let deadline = connection.deadline();
            let first = connection.await_member(deadline).await?;
            if let Some(login) = &connection.login {
                connection.renew(login, &login.token(), deadline).await?;
            }
            // A write cannot be repeated, so the first one should not go to a member that hangs.
            if let Some(first) = first {
                first.choose_next();
            }
            Ok(connection)
        })
    }

    /// Uses other endpoints from now on.
    pub(crate) fn replace_endpoints(&self, endpoints: Vec<String>) -> Result<(), Error> {
        let new = CheckedEndpoints::new(&Config { endpoints, ..self.config.clone() })?;
        *self.current.lock().unwrap_or_else(PoisonError::into_inner) = new;
        Ok(())
    }

    pub(crate) fn endpoints(&self) -> Arc<Endpoints> {
        let current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        Arc::clone(&current.endpoints)
    }

    /// Returns the member that has answered first, if there are several. A learner refuses the health check, which is an
    /// answer as well.
    async fn await_member(&self, deadline: Instant) -> Result<Option<ChosenEndpoint>, Error> {
        let endpoints = self.endpoints();
        if endpoints.count() > 1
            && let Ok(Some(first)) =
                timeout_at(deadline, health::first_that_works(&endpoints)).await
        {
            first.choose_next();
            return Ok(Some(first));
        }
        // If none works, these attempts say why.
        let (rpc, message, send) = (
            Rpc::of(Method::HealthCheck),
            HealthCheckRequest::default(),
            send!(HealthClient.check),
        );
        match self.attempts(rpc, &message, &Token::none(), deadline, &send).await {
            Err(
                error @ Error::Refused {
                    reason:
                        Reason::KeyspaceNotFound
                        | Reason::KeyspaceConflict
                        | Reason::KeyspacesNotSupported,
                    ..
                },
            ) => Err(error),
            Ok(_) | Err(Error::Refused { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Sends a request, and repeats it as far as the `rpc` allows. The result says who has answered.
    pub(crate) async fn ask<M, R, A>(
        &self,
        rpc: Rpc,
        message: M,
        send: impl Fn(Channel, Request<M>) -> A,
    ) -> Result<Answer<R>, Error>
    where
        M: Clone,
        A: Future<Output = Result<Response<R>, Status>>,
    {
        let deadline = self.deadline();
        let Some(login) = &self.login else {
            return self.attempts(rpc, &message, &self.token, deadline, &send).await;
        };
        let mut logins = 0;
        loop {
            let token = login.token();
            let result = self.attempts(rpc, &message, &token, deadline, &send).await;
            if !result.as_ref().is_err_and(Error::wants_login) || logins == LOGINS_MAX {
                return result;
            }
            logins += 1;
            self.renew(login, &token, deadline).await?;
        }
    }

    /// Gets another token than `outdated`. Only this crate compiles the boxed future.
    fn renew<'a>(
        &'a self,
        login: &'a Login,
        outdated: &'a Token,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<(), Error>> {
        let authenticate = move |credentials: Credentials| async move {
            let Credentials { name, password } = credentials;
            let message = pb::AuthenticateRequest { name, password };
            let (rpc, send) = (Rpc::of(Method::Authenticate), send!(AuthClient.authenticate));
            self.attempts(rpc, &message, &Token::none(), deadline, &send).await
        };
        Box::pin(login.renew(outdated, authenticate))
    }

    /// Sends a request to one member after the other.
    async fn attempts<M, R, A>(
        &self,
        rpc: Rpc,
        message: &M,
        token: &Token,
        deadline: Instant,
        send: &impl Fn(Channel, Request<M>) -> A,
    ) -> Result<Answer<R>, Error>
    where
        M: Clone,
        A: Future<Output = Result<Response<R>, Status>>,
    {
        let mut retries = Retries { deadline, pause: Pause::new(), limited_until: None };
        let mut last: Option<ChosenEndpoint> = None;
        loop {
            let endpoints = self.endpoints();
            let endpoint = endpoints.choose(last.as_ref());
            let attempt = async {
                keyspace::check_support(&endpoint).await?;
                send(endpoint.channel(), request(message.clone(), rpc, token, &endpoint)).await
            };
            let answer = tokio::select! {
                answer = timeout_at(retries.deadline, attempt) => answer,
                () = endpoint.lost(), if rpc.repeat == Repeat::Harmless => {
                    last = Some(endpoint);
                    continue;
                }
            };
            let status = match answer {
                Ok(Ok(response)) => {
                    endpoint.report(true);
                    return Ok(Answer { value: response.into_inner(), endpoint });
                }
                Ok(Err(status)) => status,
                Err(_) => return Err(Error::Timeout { after: self.config.request_timeout }),
            };
            let next_attempt =
                self.plan_retry(rpc, status, &endpoint, endpoints.count(), &mut retries)?;
            last = Some(endpoint);
            sleep_until(next_attempt).await;
        }
    }

    /// Returns the time of the next attempt, or the error if there is none.
    fn plan_retry(
        &self,
        rpc: Rpc,
        status: Status,
        endpoint: &ChosenEndpoint,
        endpoints_count: usize,
        retries: &mut Retries,
    ) -> Result<Instant, Error> {
        let failure = Failure::of(&status, endpoints_count);
        if failure.is_of_member() {
            endpoint.report(false);
        } else if failure == Failure::TurnedAway {
            endpoint.forget_keyspaces();
        }

        if self.config.fails_fast_on_tls
            && matches!(failure, Failure::NotSent | Failure::TurnedAway | Failure::Lost)
            && let Some(error) = endpoint.rejection_by_all()
        {
            return Err(Error::Unreachable { source: error.into() });
        }

        let next_attempt = Instant::now() + retries.pause.next(endpoints_count);
        let wait_end = || later(Instant::now(), self.config.rate_limit_wait);
        // The reason for which a watch is rejected has a prefix.
        if status.message().ends_with(Reason::RateExceeded.text())
            && !self.config.rate_limit_wait.is_zero()
            && next_attempt < *retries.limited_until.get_or_insert_with(wait_end)
        {
            retries.deadline = later(next_attempt, self.config.request_timeout);
        } else if !failure.allows(rpc.repeat) || next_attempt >= retries.deadline {
            return Err(failure.into_error(status));
        }

        let address = endpoint.address();
        tracing::debug!(rpc = rpc.name, address, error = %status, "the request is sent again");
        Ok(next_attempt)
    }

    pub(crate) fn deadline(&self) -> Instant {
        later(Instant::now(), self.config.request_timeout)
    }
}

impl CheckedEndpoints {
    fn new(config: &Config) -> Result<CheckedEndpoints, Error> {
        let endpoints = Arc::new(Endpoints::new(config)?);
        let health_checks = (endpoints.count() > 1)
            .then(|| Task::start(health::check_forever(Arc::clone(&endpoints))));
        Ok(CheckedEndpoints { endpoints, _health_checks: health_checks })
    }
}

/// What a status means that a member reports for a part of a request.
pub(crate) fn error_of(status: Status) -> Error {
    Failure::of(&status, 1).into_error(status)
}

/// The sum. It is limited, so that no duration of a user or a server is too large.
pub(crate) fn later(time: Instant, duration: Duration) -> Instant {
    time + duration.min(DURATION_MAX)
}
