//! What a member and `metastorectl` agree on, about the console and other web pages.

/// `metastorectl console` adds this header to each request, after it has checked the browser itself. No web page can send a header
/// whose name begins with `Sec-`.
pub const RELAY_HEADER: &str = "sec-metastore-relay";

/// `metastorectl` adds this header when it asks for a page such as `/config`. It proves that no web
/// page has sent the request, so the member accepts any host name.
pub const PROGRAM_HEADER: &str = "sec-metastore-program";

/// The names of the console's cookies begin with it.
pub const COOKIE_PREFIX: &str = "metastore-";

/// Whether a request with these values of `Sec-Fetch-Site`, `Origin` and `Host` comes from a page of that host. Browsers send the
/// first only with TLS or to the local machine, and the second with every form.
pub fn is_same_origin(site: Option<&str>, origin: Option<&str>, host: &str) -> bool {
    match site {
        Some(site) => site == "same-origin",
        None => origin.and_then(|it| it.split_once("://")).is_some_and(|(_, it)| it == host),
    }
}
