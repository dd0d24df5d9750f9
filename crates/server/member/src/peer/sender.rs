//! The headers by which a process names itself, and bytes in headers.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::{HeaderMap, HeaderValue};
use start_plan::Sender;
use state::MemberId;
use thread_group::Local;

use super::headers::{FROM, NAME, RUN};

/// The value of [`RUN`] for this run of the member.
pub(crate) fn own_run() -> HeaderValue {
    static OWN: Local<u64> =
        Local::new(|| getrandom::u64().expect("the system has random numbers"));
    HeaderValue::try_from(OWN.with(|run| format!("{run:x}"))).expect("hexadecimal digits")
}

/// The headers by which a response names its sender.
pub(crate) fn identify(sender: &Sender) -> HeaderMap {
    let mut headers = HeaderMap::new();
    headers.insert(RUN, own_run());
    headers.insert(NAME, to_header(sender.name.as_bytes()));
    headers.insert(
        FROM,
        HeaderValue::try_from(format!("{:x}", sender.member.0)).expect("hexadecimal digits"),
    );
    headers
}

/// `None` for etcd.
pub(crate) fn sender_of(headers: &HeaderMap) -> Option<Sender> {
    let name = String::from_utf8_lossy(&from_header(headers, NAME)?).into_owned();
    Some(Sender {
        name,
        member: MemberId(u64::from_str_radix(headers.get(FROM)?.to_str().ok()?, 16).ok()?),
    })
}

pub(crate) fn to_header(bytes: &[u8]) -> HeaderValue {
    HeaderValue::try_from(STANDARD.encode(bytes)).expect("base64")
}

pub(crate) fn from_header(headers: &HeaderMap, name: &str) -> Option<Vec<u8>> {
    STANDARD.decode(headers.get(name)?).ok()
}
