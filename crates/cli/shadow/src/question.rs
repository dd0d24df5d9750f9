//! Decides what the secondary is asked for an observed call, and at which revision.

use bytes::Bytes;
use ctl_core::output::quoted;
use metastore_proto::calls::Method;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::request_op::Request;
use metastore_proto::etcdserverpb::response_op::Response;
use metastore_proto::etcdserverpb::watch_request::RequestUnion;
use prost::{DecodeError, Message as _};
use tonic::{Code, Status};

use super::answers::{Answer, revision};
use super::method::is_about_users;
use super::tap::Exchange;

pub(super) const COMPACTED: &str = "etcdserver: mvcc: required revision has been compacted";
pub(super) const FUTURE_REVISION: &str = "etcdserver: mvcc: required revision is a future revision";

/// Refusals that depend only on the request. The others depend on the user, the load or the size limit, or on the data at
/// a revision that the refusal does not name: asked at another one, the secondary could execute the request.
const INVALID_REQUESTS: [&str; 7] = [
    "etcdserver: key is not provided",
    "etcdserver: value is provided",
    "etcdserver: lease is provided",
    "etcdserver: too many operations in txn request",
    "etcdserver: duplicate key given in txn request",
    "etcdserver: invalid sort option",
    "etcdserver: too large lease TTL",
];

/// What an observed call means for the secondary.
#[derive(Debug, PartialEq)]
pub(super) enum Call {
    Write(Write),
    Question(Question),
    LeftOut,
}

/// A request that has changed keys, as a transaction: for those, the secondary checks the revision.
#[derive(Debug, PartialEq)]
pub(super) struct Write {
    pub(super) revision: i64,
    pub(super) request: pb::TxnRequest,
    pub(super) expected: Answer,
}

/// A request that has changed no key.
#[derive(Debug, PartialEq)]
pub(super) struct Question {
    pub(super) method: Method,
    pub(super) request: Bytes,
    pub(super) expected: Answer,
    /// The revision of the primary when it answered, or 0 if it has refused.
    pub(super) revision: i64,
    /// The revision in the history on which the answer depends.
    pub(super) history_revision: Option<i64>,
    /// The first key of a read, for the report.
    key: Option<String>,
}

impl Call {
    pub(super) fn of(exchange: Exchange) -> Result<Call, DecodeError> {
        let Exchange { method, request, response } = exchange;
        let response = match response {
            Ok(response) => response,
            Err(status) if is_repeatable(method, &status) => {
                let expected = Answer::Refused(status.message().to_owned());
                return Question::new(method, request, expected, 0).map(Call::Question);
            }
            Err(_) => return Ok(Call::LeftOut),
        };
        let revision = revision(method, response.clone())?;
        let (method, request) = match method {
            Method::Put | Method::DeleteRange | Method::Txn => {
                return Call::of_txn(method, request, response, revision);
            }
            Method::LeaseGrant => {
                let id = pb::LeaseGrantResponse::decode(response.clone())?.id;
                let grant = pb::LeaseGrantRequest { id, ..pb::LeaseGrantRequest::decode(request)? };
                (method, grant.encode_to_vec().into())
            }
            _ => (method, request),
        };
        let expected = Answer::of(method, response)?;
        // Leases do not expire in the secondary.
        if expected == Answer::NoLease {
            return Ok(Call::LeftOut);
        }
        // Nor does it renew one whose time is over. Both requests consist of the id.
        let method =
            if method == Method::LeaseKeepAlive { Method::LeaseTimeToLive } else { method };
        Question::new(method, request, expected, revision).map(Call::Question)
    }

    fn of_txn(
        method: Method,
        request: Bytes,
        response: Bytes,
        revision: i64,
    ) -> Result<Call, DecodeError> {
        let (request, response) = match method {
            Method::Put => as_txn(
                Request::RequestPut(pb::PutRequest::decode(request)?),
                Response::ResponsePut(pb::PutResponse::decode(response)?),
            ),
            Method::DeleteRange => as_txn(
                Request::RequestDeleteRange(pb::DeleteRangeRequest::decode(request)?),
                Response::ResponseDeleteRange(pb::DeleteRangeResponse::decode(response)?),
            ),
            _ => (pb::TxnRequest::decode(request)?, pb::TxnResponse::decode(response)?),
        };
        let (is_write, expected) = (changes_keys(&response), Answer::of_txn(response));
        if is_write {
            return Ok(Call::Write(Write { revision, request, expected }));
        }
        let request = request.encode_to_vec().into();
        Question::new(Method::Txn, request, expected, revision).map(Call::Question)
    }
}

impl Question {
    fn new(
        method: Method,
        mut request: Bytes,
        expected: Answer,
        revision: i64,
    ) -> Result<Question, DecodeError> {
        let (mut history_revision, mut key) = (None, None);
        match method {
            Method::Range | Method::RangeStream => {
                let mut range = pb::RangeRequest::decode(request)?;
                if range.revision <= 0 {
                    range.revision = revision;
                }
                history_revision = (range.revision > 0).then_some(range.revision);
                key = Some(quoted(&range.key));
                request = range.encode_to_vec().into();
            }
            // A second compaction at a revision is refused, as is a read of the revision before it.
            Method::Compact => {
                let compaction = pb::CompactionRequest::decode(request.clone())?;
                history_revision = Some(compaction.revision.saturating_sub(1));
            }
            Method::Watch => {
                let watch = pb::WatchRequest::decode(request.clone())?.request_union;
                if let Some(RequestUnion::CreateRequest(watch)) = watch {
                    // Events may contain the previous values.
                    history_revision = Some(watch.start_revision.saturating_sub(1));
                    key = Some(quoted(&watch.key));
                }
            }
            _ => {}
        }
        Ok(Question { method, request, expected, revision, history_revision, key })
    }

    /// The call and its key.
    pub(super) fn description(&self) -> String {
        let name = self.method.name();
        self.key.as_ref().map_or_else(|| name.to_owned(), |key| format!("{name} of {key}"))
    }

    /// Whether it has the same answer only at its own revision.
    pub(super) fn needs_own_revision(&self) -> bool {
        self.method == Method::Txn && !matches!(self.expected, Answer::Refused(_))
    }

    /// Whether the secondary must answer it before it gets the next change.
    pub(super) fn precedes_next_change(&self) -> bool {
        self.needs_own_revision() || matches!(self.method, Method::LeaseGrant | Method::LeaseRevoke)
    }

    /// Whether both have the same answers in any order.
    pub(super) fn is_independent_of(&self, other: &Question) -> bool {
        let is_ordered = |method| method == Method::Compact || is_about_users(method);
        let changes_lease = |method| matches!(method, Method::LeaseGrant | Method::LeaseRevoke);
        let methods = [self.method, other.method];
        !methods.into_iter().any(is_ordered)
            && (self.method == other.method || !methods.into_iter().any(changes_lease))
    }
}

/// Whether the secondary must refuse the request with the same words.
fn is_repeatable(method: Method, status: &Status) -> bool {
    let message = status.message();
    match method {
        Method::Range | Method::RangeStream | Method::Compact
            if [COMPACTED, FUTURE_REVISION].contains(&message) =>
        {
            true
        }
        // A name exists already, or is missing.
        _ if is_about_users(method) => {
            status.code() == Code::FailedPrecondition
                && (message.contains("name") || message.contains("granted"))
        }
        _ => INVALID_REQUESTS.contains(&message),
    }
}

fn as_txn(request: Request, response: Response) -> (pb::TxnRequest, pb::TxnResponse) {
    let success = vec![pb::RequestOp { request: Some(request) }];
    let responses = vec![pb::ResponseOp { response: Some(response) }];
    let request = pb::TxnRequest { success, ..pb::TxnRequest::default() };
    (request, pb::TxnResponse { header: None, succeeded: true, responses })
}

fn changes_keys(response: &pb::TxnResponse) -> bool {
    response.responses.iter().any(|op| match &op.response {
        Some(Response::ResponsePut(_)) => true,
        Some(Response::ResponseDeleteRange(deleted)) => deleted.deleted > 0,
        Some(Response::ResponseTxn(inner)) => changes_keys(inner),
        Some(Response::ResponseRange(_)) | None => false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header() -> Option<pb::ResponseHeader> {
        Some(pb::ResponseHeader { revision: 7, ..pb::ResponseHeader::default() })
    }

    /// A call whose request has only default values.
    fn call(method: Method, response: Result<Vec<u8>, Status>) -> Call {
        let response = response.map(Bytes::from);
        Call::of(Exchange { method, request: Bytes::new(), response }).expect("messages")
    }

    #[test]
    fn a_read_is_repeated_at_the_revision_of_its_answer() {
        let response = pb::RangeResponse { header: header(), ..Default::default() };
        let Call::Question(read) = call(Method::Range, Ok(response.encode_to_vec())) else {
            panic!("not a question")
        };
        assert_eq!(pb::RangeRequest::decode(read.request).expect("a request").revision, 7);
    }

    #[test]
    fn a_deletion_of_nothing_is_repeated_before_the_next_change() {
        let delete = |deleted| {
            let response = pb::DeleteRangeResponse { header: header(), deleted, prev_kvs: vec![] };
            call(Method::DeleteRange, Ok(response.encode_to_vec()))
        };
        assert!(matches!(delete(0), Call::Question(asked) if asked.precedes_next_change()));
        assert!(matches!(delete(1), Call::Write(Write { revision: 7, .. })));
    }

    #[test]
    fn a_write_that_could_succeed_in_the_secondary_is_not_repeated() {
        let put = |message: &str| call(Method::Put, Err(Status::invalid_argument(message)));
        assert!(matches!(put("etcdserver: key is not provided"), Call::Question(_)));
        assert_eq!(put("etcdserver: key not found"), Call::LeftOut);
        assert_eq!(put("etcdserver: permission denied"), Call::LeftOut);
    }
}
