//! Reads the cookies of a request.

use cookie::Cookie;
use http::{HeaderMap, header};

/// The name and the value of each cookie, in the order of the request.
pub fn cookies(request: &HeaderMap) -> impl Iterator<Item = (&str, &str)> {
    let lines = request.get_all(header::COOKIE).into_iter().filter_map(|line| line.to_str().ok());
    let cookies = lines.flat_map(Cookie::split_parse).flatten();
    cookies.filter_map(|cookie| cookie.name_raw().zip(cookie.value_raw()))
}
