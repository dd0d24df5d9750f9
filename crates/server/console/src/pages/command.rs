//! The `metastorectl` command that does the same as a page, quoted for a shell.

use maud::{Html, html};

use crate::Visit;
use crate::formats::escaped::{escape_except, is_hidden};
use crate::session::arrival::Arrival;

pub(crate) struct Command {
    /// The name of the command and its flags.
    words: Vec<String>,
    operands: Vec<Vec<u8>>,
    /// A redirection, with its leading space.
    redirection: &'static str,
    /// `None` for the member that serves the page.
    endpoint: Option<String>,
}

impl Command {
    /// `words` is our own text, which is not quoted.
    pub(crate) fn new(words: impl Into<String>) -> Command {
        Command { words: vec![words.into()], operands: Vec::new(), redirection: "", endpoint: None }
    }

    pub(crate) fn flag(mut self, name: &str, value: &str) -> Command {
        self.words.push(format!("--{name}={}", quote(value.as_bytes())));
        self
    }

    /// Adds `--rev`, unless it is 0.
    pub(crate) fn at(self, revision: i64) -> Command {
        if revision == 0 { self } else { self.flag("rev", &revision.to_string()) }
    }

    pub(crate) fn operand(mut self, operand: impl AsRef<[u8]>) -> Command {
        self.operands.push(operand.as_ref().to_vec());
        self
    }

    /// For another member than this one.
    pub(crate) fn sent_to(self, endpoint: Option<String>) -> Command {
        Command { endpoint, ..self }
    }

    pub(crate) fn redirected(self, redirection: &'static str) -> Command {
        Command { redirection, ..self }
    }

    /// `None` if an operand has a zero byte, which no argument can contain.
    fn line(&self) -> Option<String> {
        let mut words = self.words.clone();
        if self.operands.iter().any(|operand| operand.starts_with(b"-")) {
            words.push("--".to_owned());
        }
        words.extend(self.operands.iter().map(|operand| quote(operand)));
        let is_possible = !self.operands.iter().any(|operand| operand.contains(&0));
        is_possible.then(|| words.join(" ") + self.redirection)
    }

    pub(crate) fn show(&self, visit: &Visit) -> Html {
        let mut program = Command::new("metastorectl");
        let Arrival { host, transport, is_proxied, is_relayed, .. } = &visit.arrival;
        if let Some(endpoint) = &self.endpoint {
            program = program.flag("endpoints", endpoint);
        } else if !is_proxied && !is_relayed && !host.is_empty() {
            // The host of a proxy may serve nothing but the console.
            let scheme = if *transport == crate::Transport::Tls { "https://" } else { "" };
            program = program.flag("endpoints", &format!("{scheme}{host}"));
        } else if let Some(url) = visit.api.config().advertise_client_urls.first() {
            program = program.flag("endpoints", url.as_str());
        }
        if let Some(name) = visit.caller.notes.tenant() {
            program = program.flag("keyspace", name);
        }
        if let (Some(user), Some(_)) = (&visit.user, &visit.caller.token) {
            program = program.flag("user", user);
        }
        copyable(visit, self.line().map(|line| format!("{} {line}", program.words.join(" "))))
    }

    /// For another program than `metastorectl`.
    pub(crate) fn show_alone(&self, visit: &Visit) -> Html {
        copyable(visit, self.line())
    }
}

fn copyable(visit: &Visit, line: Option<String>) -> Html {
    html! { @if let Some(line) = line {
        div.command {
            code { (line) }
            button.plain type="button" data-copied=(visit.t("Copied", "已复制")) { (visit.t("Copy", "复制")) }
        }
    } }
}

fn quote(word: &[u8]) -> String {
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"/_-.:,@%+".contains(byte);
    match str::from_utf8(word) {
        Ok(text) if !word.is_empty() && word.iter().all(is_plain) => text.to_owned(),
        // In fish, a backslash has a meaning between single quotes.
        Ok(text) if !text.contains(is_hidden) && !text.contains('\\') => {
            format!("'{}'", text.replace('\'', r"'\''"))
        }
        _ => {
            let text = escape_except(word, |character| character == '\n');
            format!("$'{}'", text.replace('\'', r"\'").replace('\n', r"\n"))
        }
    }
}

#[test]
fn a_shell_reads_the_operands_as_they_are() {
    let operands: [&[u8]; 7] =
        [b"-a", b"", b"it's $(id) `id` !1 *", b"a\nb", b"\xff'a", b"\\", "键".as_bytes()];
    let command = operands.iter().fold(Command::new(r"printf '%s\0'"), Command::operand);
    let line = command.line().expect("no zero byte");
    let output = std::process::Command::new("bash").args(["-c", &line]).output().expect("bash");
    assert_eq!(output.stdout, [b"--\0", &operands.join(&0)[..], b"\0"].concat());
    assert_eq!(Command::new("get").operand(b"a\0").line(), None);
}
