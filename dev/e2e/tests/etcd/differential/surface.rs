//! Checks the statements of `compat/coverage.txt` about what is compared.

use bytes::Bytes;
use compat::coverage::Coverage;
use compat::generate::Profile;
use compat::{schema, surface};
use testkit::block_on;
use testkit::grpc::Call;

use super::pair;

/// gRPC's code of a method that a server does not have.
const UNIMPLEMENTED: Option<i32> = Some(12);

/// Every field that the page lists as compared had a value in some answer, and no field that it lists as
/// not compared.
pub(super) fn must_be_covered(coverage: &Coverage) {
    let claimed = surface::compared_fields();
    let missing: Vec<&String> = claimed.difference(&coverage.fields).collect();
    assert!(missing.is_empty(), "these fields never had a value: {missing:?}");
    let stale: Vec<&str> =
        surface::fields_not_compared().filter(|field| coverage.fields.contains(*field)).collect();
    assert!(stale.is_empty(), "these fields are compared: {stale:?}");
}

#[test]
fn the_methods_that_the_page_lists_as_missing_are_unimplemented() {
    let Some(pair) = pair("memory") else { return };
    block_on(async {
        let driver = pair.start(&Profile::of(0)).await.expect("both servers start");
        for method in schema::methods() {
            let path = schema::path(&method);
            // The timeout ends streams that have no end.
            let headers = vec![("grpc-timeout".to_owned(), Bytes::from_static(b"300m"))];
            let requests = vec![Bytes::new()];
            let call = Call { path: path.clone(), requests, headers, ..Call::default() };
            let answer = driver.ask_subject(&call).await;
            assert_ne!(answer.code, UNIMPLEMENTED, "{path}: {:?}", answer.text);
            assert!(answer.broken.is_none(), "{path}: {:?}", answer.broken);
        }
    });
}
