//! The format of session files: etcdctl command lines and a few commands of the test.
//!
//! ```text
//! # A comment.
//! start --max-txn-ops=4           flags of the member; only as the first step
//! put greeting 'hello world'      an etcdctl command line; quotes as in a shell
//! put big                         a command with a standard input:
//! | {x*2000}                      … one line of 2,000 times "x"
//! | {3: put key{i} value}         … three lines, numbered 0, 1, 2
//! let L = lease grant 60          the id in the output is called $L from here on
//! lease revoke $L
//! & w watch --rev=1 greeting      a command in the background, called w
//! say w progress                  a line for its standard input
//! await w 3                       waits for its next 3 lines and shows them
//! restart                         stops the member cleanly and starts it with its data
//! crash                           kills the member and starts it with its data
//! ```
//!
//! With three members:
//!
//! ```text
//! cluster --max-txn-ops=4         flags of the members, of which the first one leads; only as the first step
//! @2 get greeting                 etcdctl talks to the second member, otherwise to the first one
//! member remove $M3               the id of the third member; $PEER3 is its peer URL
//! lead 2                          gives the leadership to the second member
//! stop 2 | restart 2 | crash 2    the second member
//! join 4                          starts a fourth member, which etcdctl has added with $PEER4
//! gone 4                          waits until the fourth member has ended by itself
//! ```

/// One step of a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// The line of the file, for the transcript.
    pub line: String,
    pub action: Action,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Starts a single member with these flags.
    Start(Vec<String>),
    /// Starts three members with these flags.
    Cluster(Vec<String>),
    /// Runs etcdctl to its end, and gives the id in its output a name.
    Run {
        words: Vec<String>,
        stdin: String,
        name: Option<String>,
    },
    /// Starts etcdctl in the background.
    Background {
        name: String,
        words: Vec<String>,
        stdin: String,
    },
    /// Writes a line to a background command.
    Say {
        name: String,
        text: String,
    },
    /// Waits for lines of a background command.
    Await {
        name: String,
        lines: usize,
    },
    /// The members of these steps are numbered from 1.
    Restart(u16),
    Crash(u16),
    Stop(u16),
    Lead(u16),
    Join(u16),
    Gone(u16),
}

/// Parses a session. The error names the line.
pub fn parse(text: &str) -> Result<Vec<Step>, String> {
    let mut steps: Vec<Step> = Vec::new();
    for (index, raw) in text.lines().enumerate() {
        let line = raw.trim();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let at = |what: &str| format!("line {}: {what}: {line}", index + 1);
        if let Some(input) = line.strip_prefix('|') {
            let Some(Step { action, .. }) = steps.last_mut() else {
                return Err(at("an input without a command"));
            };
            let (Action::Run { stdin, .. } | Action::Background { stdin, .. }) = action else {
                return Err(at("an input for a step without one"));
            };
            stdin.push_str(&expand(input.strip_prefix(' ').unwrap_or(input)));
            continue;
        }
        let action = parse_action(line).ok_or_else(|| at("not a step"))?;
        if matches!(action, Action::Start(_) | Action::Cluster(_)) && !steps.is_empty() {
            return Err(at("only the first step may give flags"));
        }
        steps.push(Step { line: line.to_owned(), action });
    }
    if steps.is_empty() { Err("a session without a step".to_owned()) } else { Ok(steps) }
}

fn parse_action(line: &str) -> Option<Action> {
    let words = split(line)?;
    let stdin = String::new();
    let member = || words.get(1).map_or(Some(1), |number| number.parse().ok());
    let action = match words[0].as_str() {
        "start" => Action::Start(words[1..].to_vec()),
        "cluster" => Action::Cluster(words[1..].to_vec()),
        "restart" => Action::Restart(member()?),
        "crash" => Action::Crash(member()?),
        "stop" => Action::Stop(member()?),
        "lead" => Action::Lead(member()?),
        "join" => Action::Join(member()?),
        "gone" => Action::Gone(member()?),
        "&" => Action::Background {
            name: words.get(1)?.clone(),
            words: words.get(2..).filter(|rest| !rest.is_empty())?.to_vec(),
            stdin,
        },
        "say" => Action::Say { name: words.get(1)?.clone(), text: words.get(2..)?.join(" ") },
        "await" => {
            Action::Await { name: words.get(1)?.clone(), lines: words.get(2)?.parse().ok()? }
        }
        "let" if words.get(2)? == "=" => Action::Run {
            name: Some(words.get(1)?.clone()),
            words: words.get(3..).filter(|rest| !rest.is_empty())?.to_vec(),
            stdin,
        },
        _ => Action::Run { words, stdin, name: None },
    };
    Some(action)
}

/// Splits a line into words at spaces. Quotes enclose a word with spaces; there are no escapes.
fn split(line: &str) -> Option<Vec<String>> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut quote = None;
    for character in line.chars() {
        match (quote, character) {
            (Some(open), close) if open == close => quote = None,
            (None, '\'' | '"') => {
                quote = Some(character);
                word.get_or_insert_default();
            }
            (None, ' ') => words.extend(word.take()),
            _ => word.get_or_insert_default().push(character),
        }
    }
    words.extend(word);
    (quote.is_none() && !words.is_empty()).then_some(words)
}

/// Expands `{x*2000}` and `{3: … {i} …}`. Anything else is a line of input.
fn expand(input: &str) -> String {
    let inner = input.strip_prefix('{').and_then(|rest| rest.strip_suffix('}'));
    if let Some((text, count)) = inner.and_then(|inner| inner.split_once('*'))
        && let Ok(count) = count.parse()
    {
        return text.repeat(count);
    }
    if let Some((count, text)) = inner.and_then(|inner| inner.split_once(": "))
        && let Ok(count) = count.parse::<u32>()
    {
        return (0..count).map(|i| text.replace("{i}", &i.to_string()) + "\n").collect();
    }
    format!("{input}\n")
}

#[test]
fn a_quoted_word_may_contain_spaces_or_be_empty() {
    assert_eq!(split("put 'a b' \"\" c").expect("well formed"), ["put", "a b", "", "c"]);
    assert_eq!(split("put 'a"), None, "a quote that does not close");
}

#[test]
fn an_input_belongs_to_the_command_before_it() {
    let steps = parse("txn\n| put a 1\n|\n| {2: put k{i} v}\n").expect("well formed");
    let Action::Run { stdin, .. } = &steps[0].action else { panic!("not a command: {steps:?}") };
    assert_eq!(stdin, "put a 1\n\nput k0 v\nput k1 v\n");
}

#[test]
fn the_error_of_an_invalid_session_names_the_line() {
    for (text, line) in [("| x", 1), ("put a 1\nstart --x", 2), ("put a\n\nawait w many", 3)] {
        let error = parse(text).expect_err("malformed");
        assert!(error.starts_with(&format!("line {line}:")), "{error}");
    }
}
