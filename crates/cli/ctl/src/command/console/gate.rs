//! Admits only the browser that has opened the link. Other users of this machine and other web sites can reach the port too.

use std::sync::atomic::{AtomicBool, Ordering};

use constant_time_eq::constant_time_eq;
use conventions::console::is_same_origin;
use ctl_core::failure::Failure;
use http::request::Parts;
use http::uri::Authority;
use http::{HeaderValue, Method, Response, StatusCode, header};
use tonic::body::Body;

use super::{cookies, text};

pub(super) struct Gate {
    port: u16,
    /// The query of the link.
    invitation: String,
    /// `NAME=VALUE`. It differs from the link, which stays in the terminal and in the history of the browser.
    cookie: String,
    is_link_used: AtomicBool,
    is_closed: AtomicBool,
}

impl Gate {
    pub(super) fn new(port: u16) -> Result<Gate, Failure> {
        Ok(Gate {
            port,
            invitation: format!("token={}", secret()?),
            // Browsers send a cookie to all ports of a host, and several of these commands may run.
            cookie: format!("metastorectl-{port}={}", secret()?),
            is_link_used: AtomicBool::new(false),
            is_closed: AtomicBool::new(false),
        })
    }

    pub(super) fn link(&self) -> String {
        format!("http://127.0.0.1:{}/?{}", self.port, self.invitation)
    }

    pub(super) fn close(&self) {
        self.is_closed.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Relaxed)
    }

    /// The response to a request that must not reach the member.
    pub(super) fn intercept(&self, head: &Parts) -> Option<Response<Body>> {
        let [host, site, origin] = ["host", "sec-fetch-site", "origin"]
            .map(|name| head.headers.get(name).and_then(|value| value.to_str().ok()));
        let host = host.unwrap_or_default();
        // SSH may forward another port. Another site can point its name at this machine.
        let names = ["127.0.0.1", "localhost", "[::1]"];
        if !host.parse::<Authority>().is_ok_and(|host| names.contains(&host.host())) {
            return Some(text(StatusCode::MISDIRECTED_REQUEST, "Open the console as 127.0.0.1."));
        }
        let is = |given: &str, own: &str| constant_time_eq(given.as_bytes(), own.as_bytes());
        let is_get = head.method == Method::GET;
        let is_link = is_get && head.uri.query().is_some_and(|query| is(query, &self.invitation));
        if is_link && !self.is_link_used.swap(true, Ordering::Relaxed) {
            let cookie = format!("{}; Path=/; HttpOnly; SameSite=Lax", self.cookie);
            let mut response = to_overview();
            response.headers_mut().insert(header::SET_COOKIE, cookie.parse().expect("ASCII"));
            return Some(response);
        }
        if self.is_closed() || !cookies(&head.headers).any(|cookie| is(&cookie, &self.cookie)) {
            let why = "Open the link that metastorectl console has printed. It works once: run the command again for a new one.";
            return Some(text(StatusCode::FORBIDDEN, why));
        }
        if !is_get && !is_same_origin(site, origin, host) {
            let why = "Only the pages of the console may send this request.";
            return Some(text(StatusCode::FORBIDDEN, why));
        }
        match head.uri.path() {
            "/" | "/ui" => Some(to_overview()),
            path if path.starts_with("/ui/") => None,
            _ => Some(text(StatusCode::NOT_FOUND, "There is no such page.")),
        }
    }
}

fn to_overview() -> Response<Body> {
    let mut response = text(StatusCode::SEE_OTHER, "The console is at /ui/.");
    response.headers_mut().insert(header::LOCATION, HeaderValue::from_static("/ui/"));
    response
}

fn secret() -> Result<String, Failure> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(|it| Failure::error(format!("get random bytes: {it}")))?;
    Ok(format!("{:032x}", u128::from_be_bytes(bytes)))
}
