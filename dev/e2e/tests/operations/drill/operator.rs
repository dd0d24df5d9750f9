//! Runs the operator's commands, repeats them as the manual says, and interrupts them.

use std::os::unix::process::CommandExt as _;
use std::process::Command;
use std::time::Duration;

use testkit::PATIENCE;
use testkit::finished::run_within;
use testkit::programs::bare;

use super::client::{DEFAULT, password};
use super::run::{Drill, let_fault_last};

/// All that a command has printed. It is an error unless the exit code was 0.
pub(super) type Output = Result<String, String>;

pub(super) fn text(output: &Output) -> &str {
    let (Ok(text) | Err(text)) = output;
    text.trim()
}

impl Drill {
    pub(super) fn metastore(&self, line: &str) -> Command {
        let mut command = bare(&self.machines.program, self.machines.folder());
        command.args(line.split_whitespace());
        command
    }

    /// `metastorectl` with the endpoints of these machines. It logs in unless the line names a keyspace.
    pub(super) fn ctl(&self, numbers: &[u16], line: &str) -> Command {
        let urls: Vec<&str> = numbers.iter().map(|it| &*self.machines.client(*it).url).collect();
        let mut command = self.metastore(line);
        command.arg0("metastorectl").env("ETCDCTL_ENDPOINTS", urls.join(","));
        if self.setup.has_tls {
            command.env("ETCDCTL_CACERT", "ca.pem");
        }
        if self.setup.has_users && !line.contains("--keyspace") {
            command.env("ETCDCTL_USER", format!("root:{}", password(DEFAULT)));
        }
        command
    }

    /// Repeats a line of `metastorectl` until it succeeds. An error with a text in `done` says that an earlier attempt has.
    pub(super) fn insist(&self, line: &str, done: &[&str]) -> String {
        self.ask(line, |client| match self.execute(self.ctl(&[client.number], line)) {
            Err(error) if done.iter().any(|part| error.contains(part)) => Ok(error),
            output => output,
        })
    }

    /// The same, but the first attempt may be interrupted.
    pub(super) fn operate(&mut self, line: &str, done: &[&str]) {
        if self.interrupt(line).is_err() {
            self.insist(line, done);
        }
    }

    /// Runs a line of `metastorectl` once. A third of the time the command is killed meanwhile, and a third of the time a member.
    pub(super) fn interrupt(&mut self, line: &str) -> Output {
        let (mut command, delay) = (self.ctl(&self.reachable(), line), self.draw_delay(10));
        match self.rng.u8(..3) {
            0 => self.execute(command),
            1 => self.execute_for(command, delay),
            _ => {
                let victim = self.rng.choice(self.reachable()).expect("a member runs");
                self.journal.note(format!("$ {line} &"));
                let output = std::thread::scope(|scope| {
                    let running = scope.spawn(|| output(&mut command, PATIENCE));
                    let_fault_last(delay);
                    self.machines.crash(&[victim]);
                    running.join().expect("the command ends")
                });
                self.note_output(&command, output)
            }
        }
    }

    pub(super) fn execute(&self, command: Command) -> Output {
        self.execute_for(command, PATIENCE)
    }

    /// Kills the command after this time.
    pub(super) fn execute_for(&self, mut command: Command, limit: Duration) -> Output {
        let output = output(&mut command, limit);
        self.note_output(&command, output)
    }

    fn note_output(&self, command: &Command, output: Output) -> Output {
        let words: Vec<_> = command.get_args().map(|word| word.to_string_lossy()).collect();
        let indented = text(&output).replace('\n', "\n    ");
        self.journal.note(format!("$ {}\n    {indented}", words.join(" ")));
        output
    }
}

fn output(command: &mut Command, limit: Duration) -> Output {
    let finished = run_within(command, b"", limit).expect("start a command");
    let text = String::from_utf8_lossy(&[finished.stdout, finished.stderr].concat()).into_owned();
    assert!(!text.contains("panicked"), "{command:?}: {text}");
    match finished.code {
        Some(0) => Ok(text),
        Some(_) => Err(text),
        None if limit == PATIENCE => panic!("{command:?} does not end: {text}"),
        None => Err(format!("{text}(killed after {limit:?})")),
    }
}
