//! Runs commands of `metastorectl` with the certificate of a client.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};

use super::folder;
use crate::directory::{Directory, ROOT};
use crate::program;

/// Members that were just installed get so long to elect a leader.
const READY_WAIT_MAX: Duration = Duration::from_secs(60);
const RETRY_PAUSE: Duration = Duration::from_millis(500);

pub(super) struct Session {
    options: Vec<String>,
}

impl Session {
    pub(super) fn new(directory: &Directory, client: &str) -> Session {
        Session { options: folder::options(directory, &directory.client_folder(client)) }
    }

    /// Fails unless a member accepts the certificate, whatever rights the client has.
    pub(super) fn check_certificate(&self) -> Result<()> {
        unless(self.ask(&["get", "--consistency=s", "--keys-only", "a"]), OF_A_MEMBER).map(drop)
    }

    /// Waits until the cluster serves.
    pub(super) fn wait(&self) -> Result<()> {
        let begun = Instant::now();
        loop {
            match self.ask(&["auth", "status"]) {
                Err(_) if begun.elapsed() < READY_WAIT_MAX => std::thread::sleep(RETRY_PAUSE),
                asked => {
                    return asked.context(
                        "the cluster does not serve: install all members, open their ports 2379 \
                         and 2380, and see `metastorectl explain`",
                    );
                }
            }
        }
    }

    pub(super) fn enable_authentication(&self) -> Result<()> {
        self.add_user(ROOT, None)?;
        self.ask(&["auth", "enable"])
    }

    pub(super) fn has_user_or_role(&self, name: &str) -> Result<bool> {
        let has = |kind| unless(self.ask(&[kind, "get", name]), MISSING);
        Ok(has("user")? || has("role")?)
    }

    pub(super) fn delete_user_and_role(&self, name: &str) -> Result<()> {
        let delete = |kind| unless(self.ask(&[kind, "delete", "--yes", name]), MISSING).map(drop);
        ["user", "role"].into_iter().try_for_each(delete)
    }

    /// The user gets a role of its name.
    pub(super) fn add_user(&self, name: &str, password: Option<&str>) -> Result<()> {
        let login = if password.is_some() { "--interactive=false" } else { "--no-password" };
        let line = format!("{}\n", password.unwrap_or_default());

        let is_new = unless(self.ask_with(&["user", "add", login, name], &line), EXISTING)?;
        if !is_new && password.is_some() {
            // A restore may have brought back that of a former client.
            self.ask_with(&["user", "passwd", login, name], &line)?;
        }

        unless(self.ask(&["role", "add", name]), EXISTING)?;
        self.ask(&["user", "grant-role", name, name])
    }

    pub(super) fn ask(&self, words: &[&str]) -> Result<()> {
        self.ask_with(words, "")
    }

    fn ask_with(&self, words: &[&str], input: &str) -> Result<()> {
        let mut command = program::metastore(["ctl", "--context=default"])?;
        program::run(command.args(&self.options).args(words), input).map(drop)
    }
}

const OF_A_MEMBER: &str = "etcdserver: ";
const MISSING: &str = "name not found";
const EXISTING: &str = "name already exists";

/// Whether a command has succeeded. An error with this text is none.
fn unless(result: Result<()>, text: &str) -> Result<bool> {
    match result {
        Err(error) if error.to_string().contains(text) => Ok(false),
        result => result.map(|()| true),
    }
}
