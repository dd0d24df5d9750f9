//! How a request is sent, and whether it may be sent again.

use metastore_proto::calls::{Method, Retry};
use tonic::Request;
use tonic::metadata::MetadataValue;

use super::endpoints::ChosenEndpoint;
use super::keyspace;
use super::login::Token;

/// Sends a request with a method of a generated client, for [`Client::call`](crate::Client::call). The default limit of the gRPC library, 4 MiB,
/// is too small for lists of keys, events or leases.
macro_rules! send {
    ($client:ident.$method:ident) => {
        |channel, request| async move {
            let client = $client::new(channel);
            client.max_decoding_message_size(usize::MAX).$method(request).await
        }
    };
}
pub(crate) use send;

/// A kind of request. See [`Client::call`](crate::Client::call).
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub struct Rpc {
    /// For the log.
    pub(crate) name: &'static str,
    pub(crate) repeat: Repeat,
    /// Whether a member without a leader refuses it at once, so that another one gets it.
    pub(crate) needs_leader: bool,
}

/// Whether a request may be sent again after a member may have executed it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Repeat {
    /// A second execution changes nothing.
    Harmless,
    /// A second execution could change something twice.
    Never,
}

#[doc(hidden)]
impl Rpc {
    /// With the rule of the table of calls. The other constructors override it.
    #[must_use]
    pub const fn of(method: Method) -> Rpc {
        match method.retry() {
            Retry::Once => Rpc::once(method.name()),
            Retry::Repeatable => Rpc::repeatable(method.name()),
            Retry::Local => Rpc::local(method.name()),
        }
    }

    /// The same for a read. A member answers a serializable one from its own data.
    #[must_use]
    pub const fn of_read(method: Method, is_serializable: bool) -> Rpc {
        if is_serializable { Rpc::local(method.name()) } else { Rpc::of(method) }
    }

    /// It may be sent again after a member may have executed it.
    #[must_use]
    pub const fn repeatable(name: &'static str) -> Rpc {
        Rpc { name, repeat: Repeat::Harmless, needs_leader: true }
    }

    /// A second execution could change something twice.
    #[must_use]
    pub const fn once(name: &'static str) -> Rpc {
        Rpc { name, repeat: Repeat::Never, needs_leader: true }
    }

    /// A request about a single member, or one that it answers from its own data.
    #[must_use]
    pub const fn local(name: &'static str) -> Rpc {
        Rpc { name, repeat: Repeat::Harmless, needs_leader: false }
    }
}

/// Adds the metadata.
pub(super) fn request<M>(
    message: M,
    rpc: Rpc,
    token: &Token,
    endpoint: &ChosenEndpoint,
) -> Request<M> {
    let mut request = Request::new(message);
    if let Some(name) = endpoint.keyspace() {
        request.metadata_mut().insert(keyspace::HEADER, name.clone());
    }
    if let Some(token) = &token.value {
        request.metadata_mut().insert("token", token.clone());
    }
    if rpc.needs_leader {
        request.metadata_mut().insert("hasleader", MetadataValue::from_static("true"));
    }
    request
}
