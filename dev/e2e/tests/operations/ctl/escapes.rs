//! A terminal gets harmless and readable text, and a pipe gets every byte.

use testkit::finished::run;

use crate::ctl::member::Member;
use crate::ctl::pseudo_terminal::PseudoTerminal;

const NAME: &str = "a\x1b]0;title\x07\u{9b}";
const ESCAPED: &str = r"a\x1b]0;title\a\u009b";

/// A ConfigMap with the name `web` and the entry `mode: fast`.
const OBJECT: &str = "k8s\0\x0a\x0f\x0a\x02v1\x12\x09ConfigMap\
                      \x12\x15\x0a\x05\x0a\x03web\x12\x0c\x0a\x04mode\x12\x04fast";

fn member() -> Member {
    Member::each().next().expect("a member of MetaStore")
}

fn on_terminal(member: &Member, line: &str) -> String {
    PseudoTerminal::run(member.command(line))
}

fn is_harmless(text: &str) -> bool {
    !text.contains(|it: char| it.is_control() && it != '\n' && it != '\t')
}

#[test]
fn no_output_has_the_control_characters_of_a_client() {
    let member = member();
    let granted = member.run("lease grant 600");
    let lease = granted.split(' ').nth(1).expect("an id");
    for line in [
        format!("put {NAME} {NAME} --lease {lease}"),
        format!("user add {NAME} --no-password"),
        format!("role add {NAME}"),
        format!("role grant-permission {NAME} read {NAME}"),
        format!("user grant-role {NAME} {NAME}"),
    ] {
        assert!(!member.run(&line).contains("Error"), "{line}");
    }

    for line in [
        "user list",
        "role list",
        "get a --prefix",
        "get a --prefix --print-value-only",
        "get a --prefix -w protobuf",
        &format!("lease timetolive {lease} --keys"),
        &format!("user get {NAME} --detail"),
        &format!("role get {NAME}"),
        &format!("put {NAME} {NAME} --prev-kv --ignore-lease"),
        // An error message.
        &format!("put a 1 --user ada --password-file {NAME}"),
    ] {
        let mut command = member.command(line);
        let piped = run(&mut command, b"").expect("it starts");
        let piped = String::from_utf8_lossy(&[piped.stdout, piped.stderr].concat()).into_owned();
        assert!(piped.contains(NAME), "{line:?}: {piped:?}");

        let shown = PseudoTerminal::run(command);
        assert!(shown.contains(ESCAPED) && is_harmless(&shown), "{line:?}: {shown:?}");
    }

    let json = on_terminal(&member, "user list -w json");
    let parsed: serde_json::Value = serde_json::from_str(&json).expect("JSON");
    assert!(is_harmless(&json) && parsed["users"][0] == NAME, "{json:?}");
}

#[test]
fn a_question_has_no_control_characters() {
    let member = member();
    let terminal = PseudoTerminal::start(member.command(&format!("user delete {NAME}")), 200, 50);

    terminal.wait_for("[y/N]");
    assert!(terminal.shown().contains(ESCAPED), "{:?}", terminal.shown());
}

#[test]
fn a_name_is_one_line_and_a_value_keeps_its_lines() {
    let member = member();
    member.run("user add ada\nroot --no-password");
    member.run("put a\nb one\n\ttwo");

    assert_eq!(on_terminal(&member, "user list"), "ada\\nroot\n");
    assert_eq!(on_terminal(&member, "get a --prefix"), "a\\nb\none\n\ttwo\n");
    assert_eq!(member.run("get a --prefix"), "a\nb\none\n\ttwo\n");
}

#[test]
fn an_object_of_kubernetes_is_decoded_only_on_a_terminal() {
    let member = member();
    member.run_with("put web", OBJECT);
    let yaml = "apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: web\ndata:\n  mode: fast\n";

    assert_eq!(on_terminal(&member, "get web"), format!("web\n{yaml}"));
    assert_eq!(on_terminal(&member, "get web --print-value-only"), yaml);
    assert_eq!(member.run("get web"), format!("web\n{OBJECT}\n"));
    assert!(on_terminal(&member, "get web --hex").contains(r"\x6b\x38\x73\x00"));
    PseudoTerminal::start(member.command("watch web --rev 1"), 200, 50).wait_for(yaml);

    for line in ["history web", "diff 1"] {
        assert!(on_terminal(&member, line).contains(r#""data": { "mode": "fast" }"#), "{line}");
        assert!(member.run(line).contains(r#""k8s\x00\n"#), "{line}");
    }

    member.run_with("put damaged", &OBJECT[..OBJECT.len() - 1]);
    let shown = on_terminal(&member, "get damaged");
    assert!(shown.starts_with("damaged\nk8s\\x00") && is_harmless(&shown), "{shown:?}");
}

#[test]
fn a_pipe_gets_bytes_that_are_not_text_unchanged() {
    let member = member();
    member.run("role add reader");
    member.run("role grant-permission reader read --prefix ¿");

    let printed = run(&mut member.command("role get reader"), b"").expect("it runs").stdout;
    assert!(printed.windows(5).any(|it| it == b", \xc2\xc0)"), "{}", printed.escape_ascii());
}
