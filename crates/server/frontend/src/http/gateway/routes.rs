//! The calls behind the paths of the gateway, with the descriptors of their messages.

use std::collections::HashMap;
use std::sync::LazyLock;

use metastore_proto::calls::{Method, Shape};
use prost_reflect::{DescriptorPool, MessageDescriptor};

/// One call.
#[derive(Clone, Debug)]
pub(super) struct Route {
    pub(super) method: Method,
    pub(super) request: MessageDescriptor,
    pub(super) response: MessageDescriptor,
    /// The client may send several requests.
    pub(super) has_several_requests: bool,
    /// The answer consists of several messages.
    pub(super) is_stream: bool,
}

pub(super) static POOL: LazyLock<DescriptorPool> = LazyLock::new(|| {
    DescriptorPool::decode(metastore_proto::DESCRIPTORS).expect("it was generated")
});

static ROUTES: LazyLock<HashMap<Method, Route>> = LazyLock::new(|| {
    let route = |method: Method| {
        let service = POOL.get_service_by_name(method.service()).expect("a service of etcd");
        let found = service.methods().find(|it| it.name() == method.name());
        let found = found.expect("a method of the service");
        Route {
            method,
            request: found.input(),
            response: found.output(),
            has_several_requests: method.shape() == Shape::Bidirectional,
            is_stream: method.shape() != Shape::Unary,
        }
    };
    let served = Method::ALL.iter().filter(|method| !method.gateway_paths().is_empty());
    served.map(|method| (*method, route(*method))).collect()
});

/// The call behind a path, which begins with `/v3/` or the old `/v3beta/`.
pub(super) fn find(path: &str) -> Option<&'static Route> {
    ROUTES.get(&Method::of_gateway_path(path)?)
}

#[test]
fn every_call_of_etcd_but_streamed_lists_has_a_path() {
    let is_of_etcd = |method: &&Method| method.service().contains("pb.");
    let methods = Method::ALL.iter().filter(is_of_etcd);
    let missing: Vec<_> = methods.filter(|method| !ROUTES.contains_key(method)).collect();

    assert_eq!(missing, [&Method::RangeStream]);
    assert_eq!(find("/v3beta/kv/range").expect("a path").method, Method::Range);
    assert!(find("/v3/kv").is_none() && find("/v3/lease/keepalive").expect("a path").is_stream);
}
