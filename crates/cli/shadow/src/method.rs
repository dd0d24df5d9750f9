//! The calls whose answers are compared.
//!
//! The others describe the members themselves, such as `Status` and `MemberList`, or have random answers, such as `Authenticate`.

use metastore_proto::calls::Method;

pub(super) fn compared(path: &[u8]) -> Option<Method> {
    let method = Method::of_path(str::from_utf8(path).ok()?)?;
    let has_data = ["etcdserverpb.KV", "etcdserverpb.Watch", "etcdserverpb.Lease"];

    let is_compared = has_data.contains(&method.service()) && method != Method::LeaseLeases;
    (is_compared || is_about_users(method)).then_some(method)
}

/// Whether it is about users or roles.
pub(super) fn is_about_users(method: Method) -> bool {
    method.service() == "etcdserverpb.Auth" && !method.name().starts_with("Auth")
}
