//! The sessions of the console on several members, and its pages after a power cut.

use e2e::browser::{Browser, expect, run_commands};
use e2e::until;
use percent_encoding::percent_decode_str;
use testkit::{Member, Setup, http1, serve_all};

const LOGIN: &str = "user=root&password=secret";

fn logged_in(member: &Member) -> Browser {
    let mut browser = Browser::new(member.client_port);
    expect(&browser.post("/ui/login", LOGIN), 303, &[]);
    browser
}

/// The status with which the API responds to the token of a session.
fn read_with_token(member: &Member, browser: &Browser) -> u16 {
    let session = browser.cookies.values().find_map(|value| value.split_once(':'));
    let token = percent_decode_str(session.expect("a session").1).decode_utf8_lossy();
    let header = format!("Authorization: {token}\r\n");
    http1::send(member.client_port, "POST /v3/kv/range", &header, r#"{"key":"YQ=="}"#).0
}

#[test]
fn a_logout_revokes_the_token_and_a_restarted_member_without_a_quorum_shows_its_own_copy() {
    let flags = [
        "--enable-console=on",
        "--bcrypt-cost=4",
        "--auth-token=jwt,priv-key=jwt.key,sign-method=HS256",
    ];
    let mut members = Setup::new().flags(flags).build_cluster(3);
    std::fs::write(members[0].folder().join("jwt.key"), "key").expect("written");
    serve_all(&mut members).expect("they start");
    let commands = ["upgrade finalize", "put a first", "user add root:secret", "auth enable"];
    run_commands(&members[0], "", &commands);

    let (mut browser, mut lasting) = (logged_in(&members[0]), logged_in(&members[0]));
    let mut thief = browser.clone();
    assert_eq!(read_with_token(&members[1], &thief), 200);
    browser.port = members[1].client_port;
    expect(&browser.post("/ui/logout", ""), 303, &[]);
    expect(&thief.get("/ui/key?key=a"), 401, &["Your login has ended"]);
    assert_eq!(read_with_token(&members[1], &thief), 401);
    assert!(!lasting.get("/ui/key?key=a").body.contains("own copy"));

    members.iter_mut().for_each(Member::kill);
    members[0].spawn();
    members[0].wait_for_line("now serving peer/client/metrics");
    expect(&thief.get("/ui/key?key=a"), 401, &[]);
    expect(&thief.post("/ui/login", "user=root&password=wrong"), 401, &["is wrong"]);
    let mut browser = logged_in(&members[0]);
    expect(&browser.get("/ui/"), 200, &["No quorum", "m1 does not answer", "m2 does not answer"]);
    for page in ["key?key=a", "keys", "keys?name=a", "history?key=a", "keys?value=fir&at=2"] {
        expect(&browser.get(&format!("/ui/{page}")), 200, &["own copy of the member m0", "first"]);
    }
    for (page, text) in
        [("users", "root"), ("keyspaces", "default"), ("export", "first"), ("changes", "PUT")]
    {
        expect(&browser.get(&format!("/ui/{page}")), 200, &[text]);
    }
    expect(&browser.get("/ui/leases"), 503, &["needs a quorum"]);
    let edit = "key=a&text=second&base=2&step=save";
    expect(&browser.post("/ui/edit", edit), 503, &["needs a quorum", "second"]);
    expect(&lasting.get("/ui/key?key=a"), 401, &[]);

    members[1].spawn();
    members[0].wait_until_ready();
    expect(&browser.get("/ui/key?key=a"), 401, &["Your login has ended"]);
    expect(&lasting.post("/ui/edit", edit), 303, &[]);

    // A logout without a quorum reaches the cluster when that is back.
    let mut copy = lasting.clone();
    members[1].kill();
    expect(&lasting.post("/ui/logout", ""), 200, &["still accepts its token"]);
    expect(&copy.get("/ui/key?key=a"), 401, &[]);
    members[1].spawn();
    members[1].wait_until_ready();
    until("it is revoked", async || (read_with_token(&members[1], &copy) == 401).then_some(()));
}

#[test]
fn only_a_browser_is_sent_from_the_root_to_a_console_that_is_on() {
    const BROWSER: &str = "Accept: text/html,application/xhtml+xml,*/*;q=0.8\r\n";
    const JAVA: &str = "Accept: text/html, image/gif, */*; q=.2\r\nUser-Agent: Java/17\r\n";
    let [on, off] =
        ["--enable-console=auto", "--enable-console=off"].map(|it| Member::start(&[it]));
    let send = |member: &Member, line, headers| {
        http1::try_send(member.client_port, line, headers, "").expect("it responds")
    };

    let redirect = send(&on, "GET /", BROWSER);
    assert_eq!(redirect.status, 303);
    assert!(redirect.head.lines().any(|it| it == "location: ui/"), "{}", redirect.head);

    for (member, line, headers) in [
        (&off, "GET /", BROWSER),
        (&on, "GET /", ""),
        (&on, "GET /", "Accept: */*\r\n"),
        (&on, "GET /", JAVA),
        (&on, "POST /", BROWSER),
        (&on, "GET /other", BROWSER),
    ] {
        let response = send(member, line, headers);

        assert_eq!((response.status, response.body.as_str()), (404, "404 page not found\n"));
    }
}
