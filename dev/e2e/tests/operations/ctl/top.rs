//! `top` on a terminal: its size, its keyboard and its settings.

use e2e::until;
use rustix::process::Signal;

use crate::ctl::member::Member;
use crate::ctl::pseudo_terminal::PseudoTerminal;

const CLEAR: &str = "\x1b[H\x1b[2J";

fn member() -> Member {
    Member::each().next().expect("a member of MetaStore")
}

fn width(table: &str) -> usize {
    table.lines().map(|line| line.chars().count()).max().expect("it has lines")
}

#[test]
fn the_tables_fit_the_terminal() {
    let member = member();
    member.run("keyspace create a-tenant-with-a-long-name");
    let line = "top --count 1 --interval 100ms";

    for (columns, rows, kept) in
        [(200, 50, "NOT APPLIED"), (80, 24, "P99"), (40, 9, "leader"), (9, 3, "┌")]
    {
        let mut top = PseudoTerminal::start(member.command(line), columns, rows);
        assert_eq!(top.wait(), Some(0));

        let table = top.shown().replace(CLEAR, "");
        assert!(table.contains(kept), "{table}");
        assert!(width(&table) <= columns.into() && table.lines().count() < rows.into(), "{table}");
        assert!(top.has_usual_settings());
    }
    assert!(member.run(line).contains("NOT APPLIED"));
}

#[test]
fn the_next_table_follows_a_new_size() {
    let member = member();
    let top = PseudoTerminal::start(member.command("top --interval 100ms"), 200, 50);
    top.wait_for("NOT APPLIED");

    top.resize(60, 50);
    top.wait_for("REQ/S");
    assert!(width(top.shown().rsplit(CLEAR).next().expect("a table")) <= 60);
}

#[test]
fn q_ends_the_wait_for_a_table() {
    let member = member();
    let mut top = PseudoTerminal::start(member.command("top --interval 1h"), 80, 24);
    until("it reads keys", async || (!top.has_usual_settings()).then_some(()));

    top.press("xq");
    assert_eq!(top.wait(), Some(0));
    assert_eq!(top.shown(), "");
    assert!(top.has_usual_settings());
}

#[test]
fn the_terminal_is_restored_after_a_signal_or_an_error() {
    let member = member();
    for signal in [Signal::INT, Signal::TERM, Signal::HUP, Signal::QUIT] {
        let mut top = PseudoTerminal::start(member.command("top --interval 100ms"), 80, 24);
        top.wait_for("leader");
        assert!(!top.has_usual_settings());

        top.signal(signal);
        assert_eq!(top.wait(), Some(128 + signal.as_raw()));
        assert!(top.has_usual_settings(), "{signal:?}");
    }

    let mut top = PseudoTerminal::start(member.command("top --keyspace missing"), 80, 24);
    assert_eq!(top.wait(), Some(2), "{}", top.shown());
    assert!(top.has_usual_settings());
}

#[test]
fn the_terminal_is_restored_while_top_is_suspended() {
    let member = member();
    let mut top = PseudoTerminal::start(member.command("top --interval 100ms"), 80, 24);
    top.wait_for("leader");

    top.signal(Signal::TSTP);
    until("the usual settings", async || top.has_usual_settings().then_some(()));

    // A signal that comes before the process has stopped does not continue it.
    until("it reads keys again", async || {
        top.signal(Signal::CONT);
        (!top.has_usual_settings()).then_some(())
    });
    top.press("q");
    assert_eq!(top.wait(), Some(0));
}
