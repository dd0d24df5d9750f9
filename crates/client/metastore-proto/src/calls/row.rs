//! The columns of the table of calls.

use prost::Message;

use super::Method;

/// Which side sends a stream of messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    Unary,
    ServerStream,
    Bidirectional,
}

/// What a client does by default if it gets no response. A caller that knows more chooses otherwise.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retry {
    /// A second execution could change something twice.
    Once,
    /// A second execution changes nothing.
    Repeatable,
    /// It is repeatable, and a member answers it without a leader.
    Local,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Property {
    /// Applications need it to be quick and to succeed, so the diagnosis reports it otherwise.
    Data,
    /// It never writes, and its response may be large. A member may break that off with an error
    /// that clients retry.
    LargeRead,
    /// It waits on purpose, as for a lock or a silent member, so its time is no latency.
    Waits,
    /// A learner serves it. A learner cannot confirm that its data is the newest, so a read must be
    /// serializable.
    OnLearner,
    /// It works without a quorum, and so also on a learner, and before the startup has finished.
    WithoutQuorum,
    /// It keeps a client alive, so it gets a little memory even if none is left for requests.
    Liveness,
}

/// A message that names its method.
pub trait Request: Message {
    const METHOD: Method;

    type Response: Message + Default;
}

pub(super) struct Row {
    pub(super) path: &'static str,
    pub(super) shape: Shape,
    pub(super) retry: Retry,
    pub(super) properties: &'static [Property],
    pub(super) gateway_paths: &'static [&'static str],
}

impl Method {
    /// The method that the JSON gateway serves at this path, which has the prefix `/v3/` or the old
    /// `/v3beta/`.
    pub fn of_gateway_path(path: &str) -> Option<Method> {
        let path = path.strip_prefix("/v3/").or_else(|| path.strip_prefix("/v3beta/"))?;
        Method::ALL.iter().copied().find(|method| method.gateway_paths().contains(&path))
    }

    pub fn with(property: Property) -> impl Iterator<Item = Method> {
        Method::ALL.iter().copied().filter(move |method| method.has(property))
    }

    /// The paths of the JSON gateway, below `/v3/`.
    pub const fn gateway_paths(self) -> &'static [&'static str] {
        self.row().gateway_paths
    }

    /// Such as `/etcdserverpb.KV/Put`.
    pub const fn path(self) -> &'static str {
        self.row().path
    }

    /// Such as `etcdserverpb.KV`.
    pub fn service(self) -> &'static str {
        self.path()[1..].split_once('/').map_or("", |(service, _)| service)
    }

    pub const fn shape(self) -> Shape {
        self.row().shape
    }

    pub const fn retry(self) -> Retry {
        self.row().retry
    }

    pub fn has(self, property: Property) -> bool {
        self.row().properties.contains(&property)
    }

    /// Whether a call takes as long as its client wants.
    pub fn is_open_ended(self) -> bool {
        self.shape() != Shape::Unary || self.has(Property::Waits)
    }
}

/// The name in the protocol, which differs from that of the variant only after `as`.
macro_rules! name {
    ($variant:ident) => {
        stringify!($variant)
    };
    ($variant:ident $name:literal) => {
        $name
    };
}
pub(super) use name;

macro_rules! methods {
    ($($service:literal {$(
        $variant:ident $(as $name:literal)? $(($request:ty) -> $response:ty)?:
            $shape:ident, $retry:ident, [$($property:ident),*] $(, $gateway_path:literal)*;
    )*})*) => {
        /// A gRPC method.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum Method {
            $($($variant,)*)*
        }

        impl Method {
            /// A method stands at the index `method as usize`.
            pub const ALL: &[Method] = &[$($(Method::$variant,)*)*];

            pub fn of_path(path: &str) -> Option<Method> {
                match path {
                    $($(concat!("/", $service, "/", row::name!($variant $($name)?)) => {
                        Some(Method::$variant)
                    })*)*
                    _ => None,
                }
            }

            /// Such as `Put`.
            pub const fn name(self) -> &'static str {
                match self {
                    $($(Method::$variant => row::name!($variant $($name)?),)*)*
                }
            }

            const fn row(self) -> &'static row::Row {
                match self {$($(
                    Method::$variant => &row::Row {
                        path: concat!("/", $service, "/", row::name!($variant $($name)?)),
                        shape: Shape::$shape,
                        retry: Retry::$retry,
                        properties: &[$(Property::$property),*],
                        gateway_paths: &[$($gateway_path),*],
                    },
                )*)*}
            }
        }

        $($($(impl Request for $request {
            const METHOD: Method = Method::$variant;

            type Response = $response;
        })?)*)*

        /// The types of each row that has them, as they are written there.
        pub const TYPES: &[(Method, &str, &str)] =
            &[$($($((Method::$variant, stringify!($request), stringify!($response)),)?)*)*];
    };
}
pub(super) use methods;
