//! Checks the headers of a request before it is routed, and charges their memory.
//!
//! A request can keep its headers in memory until it ends. The URI also keeps the whole buffer that it was read from, whose size is
//! unknown. So [`copy_uri`] replaces it for plain HTTP, and a gRPC call keeps only its [`Method`].
//!
//! The HTTP/2 library refuses too large headers without telling anybody, so an operator would not see why a client with a long token fails. So the
//! library gets a higher limit than `--max-header-bytes`, and the member refuses and counts the requests in between.

use api::EtcdError;
use api::limits::memory_budget::{MemoryBudget, MemoryPriority, MemoryReservation};
use http::{Request, StatusCode, Version, header};
use metastore_proto::calls::Method;
use telemetry::metrics::METRICS;
use tonic::Status;

/// Headers of up to so many bytes are not charged as memory of their request: nearly all are smaller, and to charge takes time.
const UNCHARGED_HEADER_BYTES_MAX: usize = 2 << 10;

/// What HTTP/2 adds for each field to the size of headers.
const FIELD_OVERHEAD_BYTES: usize = 32;

/// Why a request is refused for its headers alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HeaderRefusal {
    NoHost,
    TooLarge,
    NoMemory,
}

impl HeaderRefusal {
    pub(super) fn http_status(self) -> StatusCode {
        match self {
            HeaderRefusal::NoHost => StatusCode::BAD_REQUEST,
            HeaderRefusal::TooLarge => StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE,
            HeaderRefusal::NoMemory => StatusCode::TOO_MANY_REQUESTS,
        }
    }

    /// `None` if a gRPC call gets the HTTP status as well.
    pub(super) fn grpc_status(self) -> Option<Status> {
        match self {
            HeaderRefusal::NoHost => None,
            HeaderRefusal::TooLarge => {
                Some(Status::resource_exhausted("etcdserver: headers exceed --max-header-bytes"))
            }
            HeaderRefusal::NoMemory => Some(EtcdError::TooManyRequests.into()),
        }
    }
}

/// The limit for the HTTP/2 library.
pub(super) fn library_limit(bytes_max: u32) -> u32 {
    bytes_max.saturating_mul(2)
}

/// Returns the reservation for large headers, which the request must keep until it ends.
pub(super) fn admit<B>(
    request: &Request<B>,
    method: Option<Method>,
    bytes_max: u32,
    memory: &MemoryBudget,
) -> Result<Option<MemoryReservation>, HeaderRefusal> {
    if !names_its_host(request) {
        return Err(HeaderRefusal::NoHost);
    }
    // A connection of HTTP/1 has one request at a time, in a buffer of limited size.
    let bytes = if request.version() == Version::HTTP_2 { header_bytes(request) } else { 0 };
    if bytes > bytes_max as usize {
        METRICS.refused("headers");
        return Err(HeaderRefusal::TooLarge);
    }
    let reserve = || memory.reserve_with(MemoryPriority::of(method), bytes as u64);
    let reservation = (bytes > UNCHARGED_HEADER_BYTES_MAX).then(reserve);
    reservation.transpose().map_err(|_| HeaderRefusal::NoMemory)
}

/// Replaces the URI with a copy, which releases the buffer that it was read from.
pub(super) fn copy_uri<B>(request: &mut Request<B>) {
    // It was parsed before, so this does not fail.
    if let Ok(copy) = request.uri().to_string().parse() {
        *request.uri_mut() = copy;
    }
}

fn names_its_host<B>(request: &Request<B>) -> bool {
    request.version() == Version::HTTP_10
        || request.uri().authority().is_some()
        || request.headers().contains_key(header::HOST)
}

fn header_bytes<B>(request: &Request<B>) -> usize {
    let uri = request.uri();
    let pseudo_headers = [
        Some(request.method().as_str()),
        uri.scheme_str(),
        uri.authority().map(|authority| authority.as_str()),
        uri.path_and_query().map(|path| path.as_str()),
    ];
    let fields = request.headers().iter().map(|(name, value)| name.as_str().len() + value.len());
    let all = pseudo_headers.into_iter().flatten().map(str::len).chain(fields);
    all.map(|bytes| bytes + FIELD_OVERHEAD_BYTES).sum()
}

#[test]
fn authority_path_and_fields_count_together() {
    let memory = MemoryBudget::default();
    let admit = |bytes, bytes_max| {
        let long = "x".repeat(bytes);
        let request = Request::post(format!("http://{long}/?{long}")).header("token", &long);
        admit(&request.version(Version::HTTP_2).body(()).expect("valid"), None, bytes_max, &memory)
    };
    assert!(admit(100, 8192).expect("they fit").is_none());
    let reservation = admit(2000, 8192).expect("they fit");
    assert!(memory.admission().requests.taken() > 6000);
    drop(reservation);
    assert_eq!(admit(3000, 8192).err(), Some(HeaderRefusal::TooLarge));
}

#[test]
fn a_keep_alive_with_a_long_token_is_admitted_although_others_have_used_up_the_memory() {
    let first = MemoryBudget::default();
    first.admission().requests.set_max(1 << 20);
    let connection = || MemoryBudget::new(first.admission(), first.client().clone());
    let _flood: Vec<_> = std::iter::from_fn(|| connection().take().ok()).collect();
    let memory = connection();
    let admit = |method| {
        let request = Request::post("http://member/").version(Version::HTTP_2);
        let request = request.header("token", "x".repeat(8000)).body(()).expect("valid");
        admit(&request, Some(method), 65_536, &memory)
    };
    assert_eq!(admit(Method::Put).err(), Some(HeaderRefusal::NoMemory));
    let _headers = admit(Method::LeaseKeepAlive).expect("it has priority");
    memory.take_with(MemoryPriority::Liveness).expect("its stream fits as well");
}
