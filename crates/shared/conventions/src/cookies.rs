//! Reads the cookies of a request.

use cookie::Cookie;
use http::{HeaderMap, header};

/// The name and the value of each cookie, in the order of the request.
pub fn cookies(request: &HeaderMap) -> impl Iterator<Item = (&str, &str)> {
    let lines = request.get_all(header::COOKIE).into_iter();
    let lines = lines.filter_map(|line| str::from_utf8(line.as_bytes()).ok());

    let cookies = lines.flat_map(Cookie::split_parse).flatten();
    cookies.filter_map(|cookie| cookie.name_raw().zip(cookie.value_raw()))
}

#[test]
fn a_cookie_of_another_site_may_have_any_text() {
    let line = http::HeaderValue::from_bytes("city=Köln; bare;  token=a=b ".as_bytes());
    let request = HeaderMap::from_iter([(header::COOKIE, line.expect("a header"))]);

    assert_eq!(Vec::from_iter(cookies(&request)), [("city", "Köln"), ("token", "a=b")]);
}
