//! What a browser does with the console, for tests that need no scripts: it keeps cookies, and names the origin of its forms.

use std::collections::BTreeMap;
use std::net::TcpStream;

use testkit::http1::{self, Response};
use testkit::programs::{bare, metastorectl};
use testkit::{Member, PATIENCE, finished};

#[derive(Clone)]
pub struct Browser {
    pub port: u16,
    pub cookies: BTreeMap<String, String>,
}

impl Browser {
    pub fn new(port: u16) -> Browser {
        Browser { port, cookies: BTreeMap::new() }
    }

    pub fn get(&mut self, path: &str) -> Response {
        self.send(&format!("GET {path}"), "localhost", "")
    }

    pub fn post(&mut self, path: &str, form: &str) -> Response {
        self.send(&format!("POST {path}"), "localhost", form)
    }

    /// Sends a request of a page of `site` to `localhost`.
    pub fn send(&mut self, line: &str, site: &str, form: &str) -> Response {
        let cookies = self.cookies.iter().map(|(name, value)| format!("{name}={value}"));
        let cookies = cookies.collect::<Vec<_>>().join("; ");
        let relation = if site == "localhost" { "same-origin" } else { "cross-site" };
        let headers =
            format!("Cookie: {cookies}\r\nOrigin: http://{site}\r\nSec-Fetch-Site: {relation}\r\n");
        let request = http1::request(line, &headers, form).replace("Host: x", "Host: localhost");
        let socket = TcpStream::connect(("127.0.0.1", self.port)).expect("the console listens");
        socket.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        let response = http1::exchange(socket, &request).expect("a response");
        for cookie in response.head.lines().filter_map(|line| line.strip_prefix("set-cookie: ")) {
            let (name, rest) = cookie.split_once('=').expect("a name");
            self.cookies
                .insert(name.to_owned(), rest.split(';').next().expect("a value").to_owned());
        }
        response
    }
}

/// Asserts the status of a page, and that it contains these texts.
#[track_caller]
pub fn expect(page: &Response, status: u16, texts: &[&str]) {
    let has_texts = texts.iter().all(|text| page.body.contains(text));
    assert!(page.status == status && has_texts, "not {status} with {texts:?}: {page:?}");
}

/// Runs commands of `metastorectl` with these options, in the directory of a member.
pub fn run_commands(member: &Member, options: &str, commands: &[&str]) {
    for line in commands {
        let mut command = bare(metastorectl(), member.folder());
        command.args(["--endpoints", &member.client_url(), "--command-timeout=60s"]);
        command.args(options.split_whitespace()).args(line.split(' '));
        let finished = finished::run(&mut command, b"").expect("it runs");
        assert_eq!(finished.code, Some(0), "{line}: {}", String::from_utf8_lossy(&finished.stderr));
    }
}
