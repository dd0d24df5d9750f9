//! First startups, with other members that give prepared answers.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

use config::Config;
use config::Url;
use start_plan::{Entry, Step};
use state::{ClusterId, MemberId};

use super::Startup;

/// A member that answers `GET /members` with these headers and members. Returns its URL.
fn other_member(headers: &'static str, members: impl Fn(&str) -> String) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let url = format!("http://{}", listener.local_addr().expect("bound"));
    let body = members(&url);
    std::thread::spawn(move || {
        for socket in listener.incoming() {
            let mut socket = socket.expect("a connection");
            let mut lines = BufReader::new(socket.try_clone().expect("a socket")).lines();
            let request = lines.next().expect("a request").expect("text");
            assert_eq!(request, "GET /members HTTP/1.1");
            while lines.next().is_some_and(|line| !line.expect("text").is_empty()) {}
            let length = body.len();
            write!(socket, "HTTP/1.1 200 OK\r\n{headers}Content-Length: {length}\r\n\r\n{body}")
                .expect("sent");
        }
    });
    url
}

const METASTORE: &str = "X-Etcd-Cluster-ID: c1\r\nX-Metastore-Version: 0.4.0\r\n";
const OWN_URL: &str = "http://127.0.0.1:1";

/// The step of the member `new` after it has asked another one.
fn start(state: &str, other: &str) -> Result<Step, String> {
    let initial_cluster = format!("--initial-cluster=other={other},new={OWN_URL}");
    let state = format!("--initial-cluster-state={state}");
    let own = format!("--initial-advertise-peer-urls={OWN_URL}");
    let folder = tempfile::tempdir().expect("a directory");
    let data_dir = format!("--data-dir={}", folder.path().display());
    let config = Config::from_flags(&["--name=new", &initial_cluster, &state, &own, &data_dir])
        .expect("good flags")
        .config;
    let mut startup = Startup::new(&config, false, false).expect("it is empty");
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(startup.carry_out(startup.decide(), &mut |_| {})).expect("it asks");
    match startup.decide() {
        Step::Stop(reason) => Err(reason.to_string()),
        Step::Enter(entry) => Ok(Step::Enter(Entry { members: Vec::new(), ..entry })),
        step => Ok(step),
    }
}

fn started(url: &str) -> String {
    format!(r#"{{"id":161,"peerURLs":["{url}"],"name":"other","clientURLs":["http://a:1"]}}"#)
}

#[test]
fn a_member_joins_with_the_ids_that_the_others_know() {
    let unstarted = format!(r#"{{"id":162,"peerURLs":["{OWN_URL}"]}}"#);
    let other = other_member(METASTORE, |url| format!("[{},{unstarted}]\n", started(url)));
    let identity = start("existing", &other).expect("it was added");
    let expected = Step::Enter(Entry {
        cluster: ClusterId(0xc1),
        member: MemberId(162),
        admission: None,
        members: Vec::new(),
    });
    assert_eq!(identity, expected);
    // As etcd writes localhost.
    let unstarted = unstarted.replace("127.0.0.1", "localhost");
    let other = other_member(METASTORE, |url| format!("[{},{unstarted}]\n", started(url)));
    assert_eq!(start("existing", &other), Ok(expected));
}

#[test]
fn a_member_does_not_join_a_cluster_that_does_not_fit() {
    let member = |url: &str, rest: &str| format!(r#"{{"id":162,"peerURLs":["{url}"]{rest}}}"#);
    let answers = |own: String, headers| {
        other_member(headers, move |url| format!("[{},{own}]", started(url)))
    };
    for (other, expected) in [
        (OWN_URL.replace(":1", ":9"), "cannot fetch cluster info from peer urls"),
        (other_member(METASTORE, |url| format!("[{}]", started(url))), "member count is unequal"),
        (
            answers(member("http://127.0.0.1:2", ""), METASTORE),
            "no match found for existing member (a2, http://127.0.0.1:2)",
        ),
        (
            answers(member(OWN_URL, r#","name":"new","clientURLs":["http://b:1"]"#), METASTORE),
            "member a2 has already been bootstrapped",
        ),
        (
            answers(member(OWN_URL, ""), "X-Etcd-Cluster-ID: c1\r\n"),
            "incompatible with current running cluster",
        ),
    ] {
        let error = start("existing", &other).expect_err(expected);
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_member_that_has_lost_its_data_does_not_found_its_cluster_again() {
    // The id depends on the URL, not on the port of the other member.
    assert_eq!(start("new", "http://127.0.0.1:9"), Ok(Step::Bootstrap));
    let id = config::member_id(&[Url::parse(OWN_URL).expect("a URL")], "etcd-cluster").0;
    let own = format!(r#"{{"id":{id},"peerURLs":["{OWN_URL}"]}}"#);
    let other = other_member(METASTORE, |url| format!("[{},{own}]", started(url)));
    start("new", &other).expect("the other member was faster");
    let own = own.replace("]}", r#"],"clientURLs":["http://b:1"]}"#);
    let other = other_member(METASTORE, |url| format!("[{},{own}]", started(url)));
    let error = start("new", &other).expect_err("it has served before");
    assert!(error.starts_with(&format!("member {id:x} has already been bootstrapped")), "{error}");
}

#[test]
fn a_member_that_was_added_needs_the_flag_for_an_existing_cluster() {
    let added = format!(r#"{{"id":162,"peerURLs":["{OWN_URL}"]}}"#);
    for members in [format!(",{added}"), String::new()] {
        let other = other_member(METASTORE, |url| format!("[{}{members}]", started(url)));
        let error = start("new", &other).expect_err("the cluster runs");
        assert!(error.contains("--initial-cluster-state=existing"), "{error}");
    }
    let unstarted = |url: &str| format!(r#"[{{"id":161,"peerURLs":["{url}"]}}]"#);
    start("new", &other_member(METASTORE, unstarted)).expect("both found the cluster now");
}

#[test]
fn a_wiped_member_with_a_new_token_starts_while_the_former_cluster_runs() {
    let former = format!(r#"{{"id":162,"peerURLs":["{OWN_URL}"],"clientURLs":["http://b:1"]}}"#);
    let other = other_member(METASTORE, |url| format!("[{},{former}]", started(url)));
    assert_eq!(
        start("new", &other),
        Ok(Step::Bootstrap),
        "no id of that cluster comes from its token"
    );

    // It was added to a cluster that the other one has bootstrapped with the same token.
    let other = other_member(METASTORE, |url| {
        let id = config::member_id(&[Url::parse(url).expect("a URL")], "etcd-cluster");
        format!("[{},{former}]", started(url).replace(r#""id":161"#, &format!(r#""id":{}"#, id.0)))
    });
    let error = start("new", &other).expect_err("it has only lost its data");
    assert!(error.contains("run a cluster already"), "{error}");
}
