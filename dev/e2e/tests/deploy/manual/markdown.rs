//! The commands of a page and their outputs.
//!
//! ````text
//! ```sh              a shell script, which must succeed
//! make run
//! ```
//!
//! ```console         commands after "$ ", each followed by its output
//! $ etcdctl put greeting hello
//! OK
//! $ etcdctl lease grant 60
//! lease ... granted with TTL(60s)
//! ```
//!
//! ```sh root         a script that changes the system: `packages.rs` runs it
//! ```
//! ````
//!
//! `sh envtest` and `sh image` in `docs/testing.md` are likewise left to `envtest.rs` and `image/example.rs`.
//! `sh program` is left to `first_program.rs`.
//!
//! In an output `...` matches anything within a line, and on its own line any lines.
//!
//! Options after `sh` or `console` run a block on the example machines of `machines.rs`:
//!
//! | option | the test |
//! |---|---|
//! | `on=m1,m2` | runs the block on each of these machines in turn |
//! | `retry`, after `on` | repeats a script or a command until it succeeds |
//! | `background`, after `on` | leaves the block's only command running, as in a second terminal |
//! | `given=a,b` | first runs these fixtures |

/// A command or a script of a page.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Command {
    /// The line of the page, counted from 1.
    pub(crate) line: usize,
    pub(crate) text: String,
    /// The output; `None` if the page does not show it.
    pub(crate) shows: Option<Vec<String>>,
    /// `None` if it runs in the shell of the page.
    pub(crate) terminal: Option<Terminal>,
}

/// Where and how a command runs on an example machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Terminal {
    pub(crate) machine: String,
    pub(crate) mode: Mode,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    Once,
    Retry,
    Background,
}

/// Finds the commands of a page. A block with another name for a shell is an error: it would not be tested.
pub(crate) fn commands(page: &str) -> Result<Vec<Command>, String> {
    let mut commands: Vec<Command> = Vec::new();
    let mut lines = (1..).zip(page.lines());
    while let Some((line, raw)) = lines.next() {
        let Some(info) = raw.trim_start().strip_prefix("```") else { continue };
        let body = lines.by_ref().take_while(|(_, raw)| !raw.trim_start().starts_with("```"));
        let body: Vec<(usize, &str)> = body.collect();
        let words: Vec<&str> = info.split_whitespace().collect();
        let (block, options) = match &words[..] {
            ["sh", "root" | "envtest" | "image" | "program" | "setup"] => continue,
            ["sh", options @ ..] => {
                let text = body.iter().flat_map(|(_, raw)| [raw, "\n"]).collect();
                (vec![Command { line, text, shows: None, terminal: None }], options)
            }
            ["console", options @ ..] => (commands_with_outputs(&body)?, options),
            ["bash" | "shell" | "zsh" | "terminal", ..] => {
                return Err(format!("line {line}: use sh or console for commands"));
            }
            _ => continue,
        };
        commands.extend(with_options(line, block, options)?);
    }
    Ok(commands)
}

fn commands_with_outputs(body: &[(usize, &str)]) -> Result<Vec<Command>, String> {
    let mut commands: Vec<Command> = Vec::new();
    for &(line, raw) in body {
        if let Some(text) = raw.strip_prefix("$ ") {
            let (text, shows) = (text.to_owned(), Some(Vec::new()));
            commands.push(Command { line, text, shows, terminal: None });
        } else {
            let shows = commands.last_mut().and_then(|command| command.shows.as_mut());
            let shows = shows.ok_or(format!("line {line}: an output without a command"))?;
            shows.push(raw.to_owned());
        }
    }
    Ok(commands)
}

/// The calls of the fixtures of a block, and then its commands for each of its machines.
fn with_options(
    line: usize,
    block: Vec<Command>,
    options: &[&str],
) -> Result<Vec<Command>, String> {
    let (mut commands, mut machines, mut mode) = (Vec::new(), Vec::new(), Mode::Once);
    for option in options {
        match option.split_once('=').unwrap_or((option, "")) {
            ("on", names) => machines.extend(names.split(',')),
            ("given", names) => commands.extend(names.split(',').map(|name| Command {
                line,
                text: format!("given {name}"),
                shows: None,
                terminal: None,
            })),
            ("retry", "") if !machines.is_empty() => mode = Mode::Retry,
            ("background", "") if !machines.is_empty() => mode = Mode::Background,
            _ => return Err(format!("line {line}: unknown or misplaced option {option}")),
        }
    }
    for machine in &machines {
        let terminal = Some(Terminal { machine: (*machine).to_owned(), mode });
        let there = |command: &Command| Command { terminal: terminal.clone(), ..command.clone() };
        commands.extend(block.iter().map(there));
    }
    if machines.is_empty() {
        commands.extend(block);
    }
    Ok(commands)
}

/// The texts of the code blocks of one kind, such as `sh root`.
pub(crate) fn blocks<'a>(page: &'a str, kind: &str) -> Vec<&'a str> {
    let opening = format!("```{kind}\n");
    page.split(opening.as_str()).skip(1).filter_map(|rest| rest.split("```").next()).collect()
}

/// Whether an output matches the page.
pub(crate) fn is_shown(expected: &[String], actual: &[String]) -> bool {
    match expected.split_first() {
        None => actual.is_empty(),
        Some((any, rest)) if any.trim() == "..." => {
            (0..=actual.len()).any(|skipped| is_shown(rest, &actual[skipped..]))
        }
        Some((line, rest)) => actual
            .split_first()
            .is_some_and(|(first, others)| line_matches(line, first) && is_shown(rest, others)),
    }
}

fn line_matches(expected: &str, actual: &str) -> bool {
    let Some((before, after)) = expected.trim_end().split_once("...") else {
        return expected.trim_end() == actual.trim_end();
    };
    actual.strip_prefix(before).is_some_and(|rest| {
        let mut starts = (0..=rest.len()).filter(|start| rest.is_char_boundary(*start));
        starts.any(|start| line_matches(after, &rest[start..]))
    })
}

#[test]
fn commands_and_their_outputs_are_found() {
    let page = "text\n```sh\nmake run\n```\n```console\n$ a\none\n$ b\n```\n```text\n$ no\n```\n";
    let found = commands(page).expect("well formed");
    let parts: Vec<_> = found.iter().map(|c| (c.line, c.text.as_str(), c.shows.clone())).collect();
    let one = vec!["one".to_owned()];
    assert_eq!(parts, [(2, "make run\n", None), (6, "a", Some(one)), (8, "b", Some(Vec::new()))]);
}

#[test]
fn a_block_runs_after_its_fixtures_on_each_of_its_machines() {
    let found = commands("```sh on=m1,m2 retry given=fire\nleave\n```").expect("well formed");
    let parts: Vec<_> = found.iter().map(|c| (c.text.as_str(), c.terminal.clone())).collect();
    let on = |machine: &str| Some(Terminal { machine: machine.to_owned(), mode: Mode::Retry });
    assert_eq!(parts, [("given fire", None), ("leave\n", on("m1")), ("leave\n", on("m2"))]);
}

#[test]
fn blocks_that_would_not_be_tested_are_errors() {
    commands("```bash\nrm -rf /\n```").expect_err("not sh");
    commands("```console\nan output\n```").expect_err("no command");
    commands("```sh at=m1\ntrue\n```").expect_err("no such option");
}

#[test]
fn only_dots_match_any_text() {
    let lines = |text: &str| text.lines().map(str::to_owned).collect::<Vec<_>>();
    for (expected, actual, same) in [
        ("a\nb", "a\nb", true),
        ("a\nb", "a\nc", false),
        ("a", "a\nb", false),
        ("...\nb", "a\na\nb", true),
        ("lease ... granted ...(60s)", "lease 1f granted with TTL(60s)", true),
        ("lease ... granted", "lease 1f revoked", false),
        ("", "", true),
    ] {
        assert_eq!(is_shown(&lines(expected), &lines(actual)), same, "{expected} / {actual}");
    }
}
