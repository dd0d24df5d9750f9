//! Why a command failed: the message, the exit code, and what to do next.

pub mod advice;

use std::fmt;
use std::process::ExitCode;

use metastore_client::{Error, Reason};
use tonic::Status;

/// The exit codes of etcdctl.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    Error,
    BadConnection,
    InvalidInput,
    BadFeature,
    Interrupted,
    Io,
    BadArguments,
    /// The code of a command that was run.
    Child(u8),
}

/// A failed command. `Display` is what standard error shows, with the line break.
#[derive(Clone, Debug)]
pub struct Failure {
    exit: Exit,
    /// Another attempt may succeed.
    is_temporary: bool,
    /// Why a member has refused the request.
    reason: Option<Reason>,
    /// The member is etcd or an older release, and lacks the method.
    is_unknown_call: bool,
    /// Empty if everything was said before.
    message: String,
    /// What the connection says about a request that nobody has answered.
    cause: Option<String>,
    advice: Option<String>,
}

impl Failure {
    pub fn new(exit: Exit, message: impl Into<String>) -> Failure {
        Failure {
            exit,
            is_temporary: false,
            reason: None,
            is_unknown_call: false,
            message: message.into(),
            cause: None,
            advice: None,
        }
    }

    /// A failure without an exit code of its own.
    pub fn error(message: impl Into<String>) -> Failure {
        Failure::new(Exit::Error, message)
    }

    /// Arguments that do not fit together.
    pub fn arguments(message: impl Into<String>) -> Failure {
        Failure::new(Exit::BadArguments, message)
    }

    /// The command has printed what went wrong.
    pub fn reported() -> Failure {
        Failure::error("")
    }

    pub fn io(doing: &str, error: &std::io::Error) -> Failure {
        Failure::new(Exit::Io, format!("{doing}: {error}"))
    }

    /// A failed request. `status` is the last answer of a member.
    pub fn request(error: &Error, status: Option<&Status>) -> Failure {
        let failure = Failure::error(message(error, status)).refused_by(error);
        let failure = Failure { is_temporary: error.is_temporary(), ..failure };
        match error {
            Error::Timeout { .. } | Error::Unreachable { .. } => failure.unanswered(error, status),
            // The connection was lost before the first request: no other program than a member speaks like one.
            Error::Interrupted { .. } if status.is_none() => failure.unanswered(error, status),
            Error::Configuration { .. } => Failure { exit: Exit::BadArguments, ..failure },
            _ => {
                let advice = advice::of(&failure.message).map(str::to_owned);
                Failure { advice, ..failure }
            }
        }
    }

    /// A refusal with this text, such as the one with which a member ends a stream.
    pub fn refusal(text: String) -> Failure {
        let error = Error::refused(&text);
        Failure::error(text).refused_by(&error)
    }

    fn refused_by(self, error: &Error) -> Failure {
        let Error::Refused { reason, message } = error else { return self };

        // The client has no reason for these texts.
        let reason = Some(match message {
            _ if message.contains("message larger than max") => Reason::RequestTooLarge,
            _ if message.contains("authentication failed") => Reason::AuthFailed,
            _ => *reason,
        });
        let is_unknown_call =
            ["unknown service", "unknown method"].iter().any(|it| message.starts_with(it));

        Failure { reason, is_unknown_call, ..self }
    }

    /// Adds why no member has answered, as far as the connection knows it.
    fn unanswered(self, error: &Error, status: Option<&Status>) -> Failure {
        let cause = cause(error).or_else(|| cause(status?));
        let advice = cause.as_deref().and_then(advice::of_connection).map(str::to_owned);
        let advice = advice.or_else(|| advice::of_tls(cause.as_deref()?));
        let advice = advice.unwrap_or_else(|| {
            let cause = cause.as_ref().map_or(String::new(), |cause| format!(" ({cause})"));
            format!(
                "No member has answered{cause}. Check `--endpoints`, which need `https://` for members with TLS, and whether the \
                 members run. `--command-timeout` allows more time."
            )
        });
        Failure { cause, ..self }.advise(advice)
    }

    /// A message that this client refuses to send or to receive.
    pub(crate) fn request_limit(what: &str) -> Failure {
        Failure::refusal(format!("rpc error: code = ResourceExhausted desc = {what}"))
    }

    /// Adds what the user can do.
    pub fn advise(self, advice: impl Into<String>) -> Failure {
        Failure { advice: Some(advice.into()), ..self }
    }

    /// Adds the advice for the first of these failures that is one of TLS. It is for commands that
    /// print only the message of each endpoint.
    pub fn advise_on_tls<'a>(self, failures: impl IntoIterator<Item = &'a Failure>) -> Failure {
        let advice = failures.into_iter().find_map(Failure::tls_advice);
        Failure { advice: advice.or(self.advice), ..self }
    }

    /// Replaces advice about the limits of members. A command's own advice stays.
    pub fn in_keyspace(self) -> Failure {
        let is_general =
            self.advice.is_none() || self.advice.as_deref() == advice::of(&self.message);
        match advice::in_keyspace(&self.message).filter(|_| is_general) {
            Some(advice) => self.advise(advice),
            None => self,
        }
    }

    pub fn without_advice(self) -> Failure {
        Failure { advice: None, ..self }
    }

    pub fn with_exit(self, exit: Exit) -> Failure {
        Failure { exit, ..self }
    }

    pub fn map_message(self, map: impl FnOnce(&str) -> String) -> Failure {
        Failure { message: map(&self.message), ..self }
    }

    pub fn message(&self) -> &str {
        &self.message
    }

    /// See the field.
    pub fn cause(&self) -> Option<&str> {
        self.cause.as_deref()
    }

    /// What to do, if the connection has failed because of TLS.
    pub fn tls_advice(&self) -> Option<String> {
        advice::of_tls(self.cause()?)
    }

    pub fn reason(&self) -> Option<Reason> {
        self.reason
    }

    pub fn is(&self, reason: Reason) -> bool {
        self.reason == Some(reason)
    }

    /// See the field.
    pub fn is_unknown_call(&self) -> bool {
        self.is_unknown_call
    }

    pub fn is_temporary(&self) -> bool {
        self.is_temporary
    }

    pub fn exit_code(&self) -> ExitCode {
        ExitCode::from(match self.exit {
            Exit::Error => 1,
            Exit::BadConnection => 2,
            Exit::InvalidInput => 3,
            Exit::BadFeature => 4,
            Exit::Interrupted => 5,
            Exit::Io => 6,
            Exit::BadArguments => 128,
            Exit::Child(code) => code,
        })
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        Failure::request(&error, None)
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.message.is_empty() {
            writeln!(f, "Error: {}", self.message)?;
        }
        match &self.advice {
            Some(advice) => writeln!(f, "Hint: {advice}"),
            None => Ok(()),
        }
    }
}

/// The words of etcdctl for an error.
fn message(error: &Error, status: Option<&Status>) -> String {
    match error {
        Error::Refused { reason: Reason::Other, message } => match status {
            Some(status) => of_status(status),
            // Such an answer to a login has no other code.
            None => format!("rpc error: code = Unknown desc = {message}"),
        },
        Error::Timeout { .. } | Error::Unreachable { .. } => "context deadline exceeded".to_owned(),
        Error::Interrupted { .. } => {
            status.map_or_else(|| "context deadline exceeded".to_owned(), of_status)
        }
        Error::Configuration { what, source } => format!("{what} is invalid: {source}"),
        error => error.to_string(),
    }
}

pub fn of_status(status: &Status) -> String {
    let message = status.message();
    if message.starts_with("etcdserver: ") {
        return message.to_owned();
    }
    format!("rpc error: code = {:?} desc = {message}", status.code())
}

/// The innermost error.
fn cause(error: &dyn std::error::Error) -> Option<String> {
    let causes = std::iter::successors(error.source(), |error| error.source());
    let last = causes.last()?;

    Some(last.downcast_ref::<Status>().map_or_else(|| last.to_string(), of_status))
}

#[test]
fn a_failure_keeps_its_reason_when_its_text_changes() {
    let failure = |text| Failure::from(Error::refused(text)).map_message(|_| "other".to_owned());

    assert!(failure("etcdserver: permission denied").is(Reason::PermissionDenied));
    assert!(
        failure("grpc: received message larger than max (9 vs. 8)").is(Reason::RequestTooLarge)
    );
    assert!(failure("auth: authentication failed, password was given").is(Reason::AuthFailed));
    assert!(failure("unknown service metastore.v1.Batch").is_unknown_call());
    assert!(!Failure::error("a key: permission denied").is(Reason::PermissionDenied));
}
