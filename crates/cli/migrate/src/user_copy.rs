//! Keeps the users and roles of the target equal to those of the source.
//!
//! No call shows a password, so the hashes come from a snapshot of each cluster. That is expensive, and unnecessary while both have the
//! same *auth revision*, the number of all changes of users and roles. For that conclusion to hold between two runs, the target must
//! never get ahead: a later change of a password in the source would make the numbers equal again. Where it must, it gets the role
//! [`AHEAD`] first.

use std::path::{Path, PathBuf};
use std::time::Duration;

use ctl_core::calls::Call as _;
use ctl_core::failure::Failure;
use metastore_client::Client;
use metastore_proto::etcdserverpb as pb;
use tokio::time::{Instant, sleep};

use super::ends::is_current_metastore;
use super::not_a_copy;
use super::report::Report;
use super::snapshot::Snapshot;
use super::target::Target;
use super::user_steps::{Step, steps};
use super::users::{AHEAD, Password, Users, status};

/// How often a member that is behind is asked for a snapshot.
const SNAPSHOT_ATTEMPTS_MAX: u32 = 5;
const SNAPSHOT_PAUSE: Duration = Duration::from_millis(200);

/// After a copy, keys alone are followed for this many times its duration.
const REST_FACTOR: u32 = 3;

/// The interval in which the users of a source without an auth revision are listed.
const LISTING_INTERVAL: Duration = Duration::from_secs(10);

/// The most steps without an effect that are sent to reach the auth revision of the source, which its tokens contain.
const PADDING_MAX: usize = 100;

pub(super) struct UserCopy {
    snapshot_dir: PathBuf,
    /// The target may take writes already, whose changes of users must not be undone.
    is_read_only: bool,
    /// The state of the source that the target is known to have.
    copied: Option<AuthState>,
    has_ahead_role: bool,
    next_check: Instant,
    report: Report,
}

#[derive(Clone, Copy, PartialEq)]
struct AuthState {
    is_enabled: bool,
    revision: u64,
}

impl UserCopy {
    pub(super) fn new(snapshot_dir: &Path, is_read_only: bool, report: Report) -> UserCopy {
        let (snapshot_dir, next_check) = (snapshot_dir.to_owned(), Instant::now());
        UserCopy {
            snapshot_dir,
            is_read_only,
            copied: None,
            has_ahead_role: false,
            next_check,
            report,
        }
    }

    /// Copies the changes that show without a snapshot. In etcd 3.4, a new password does not.
    pub(super) async fn follow(&mut self, source: &Client, target: &Target) -> Result<(), Failure> {
        let begun = Instant::now();
        if begun >= self.next_check {
            self.copy(source, target, false).await?;
            let rest = begun.elapsed() * REST_FACTOR;
            let rest = if self.copied.is_some() { rest } else { rest.max(LISTING_INTERVAL) };
            self.next_check = Instant::now() + rest;
        }
        Ok(())
    }

    /// Copies all changes up to now.
    pub(super) async fn complete(
        &mut self,
        source: &Client,
        target: &Target,
    ) -> Result<(), Failure> {
        self.copy(source, target, true).await
    }

    /// Removes the role [`AHEAD`], after the last copy.
    pub(super) async fn finish(&self, target: &Target) -> Result<(), Failure> {
        if self.has_ahead_role {
            Step::DeleteRole(AHEAD.to_owned()).send(target.client()).await?;
        }
        Ok(())
    }

    async fn copy(
        &mut self,
        source: &Client,
        target: &Target,
        needs_proof: bool,
    ) -> Result<(), Failure> {
        if let Some(copied) = self.copied
            && let Some(now) = status(source).await?
            && copied == (AuthState { is_enabled: now.enabled, revision: now.auth_revision })
        {
            return Ok(());
        }
        let (mut wanted, mut found) =
            tokio::try_join!(Users::of(source), Users::of(target.client()))?;
        self.has_ahead_role = found.is_ahead;
        let is_proved = wanted.revision.is_some() && found.revision.is_some() && !found.is_ahead;
        let has_users = !wanted.roles_by_user.is_empty();
        if wanted.difference(&found).is_some() || has_users && needs_proof && !is_proved {
            if has_users {
                wanted = self.with_passwords(source, &wanted).await?;
                found = self.with_passwords(target.client(), &found).await?;
            }
            self.change(target, &found, &wanted).await?;
        } else if has_users && !is_proved {
            return Ok(());
        }
        let is_enabled = wanted.is_enabled;
        self.copied = wanted.revision.map(|revision| AuthState { is_enabled, revision });
        Ok(())
    }

    /// The users of a snapshot that is not older than `listed`.
    async fn with_passwords(&self, client: &Client, listed: &Users) -> Result<Users, Failure> {
        for _ in 0..SNAPSHOT_ATTEMPTS_MAX {
            let tables = Snapshot::download(client, &self.snapshot_dir).await?.auth_tables()?;
            if Some(tables.revision) >= listed.revision {
                return Ok(listed.updated(tables));
            }
            sleep(SNAPSHOT_PAUSE).await;
        }
        let failure = Failure::error("a member lacks the newest changes of users and roles");
        Err(failure.advise("See `endpoint status`, and leave its address out."))
    }

    async fn change(
        &mut self,
        target: &Target,
        found: &Users,
        wanted: &Users,
    ) -> Result<(), Failure> {
        let client = target.client();
        let is_exact = target.is_following() && is_current_metastore(client).await?;
        let mut steps = steps(found, wanted, is_exact);
        let enables = wanted.is_enabled && !found.is_enabled;
        let is_changed = enables || !steps.is_empty();
        if self.is_read_only {
            let message = "the users or roles differ, and the new cluster may take writes already";
            let advice = "If it does not, run `alarm disarm` at the source, and the command again.";
            return if is_changed { Err(Failure::error(message).advise(advice)) } else { Ok(()) };
        }
        if found.revision.is_none()
            && steps.iter().any(|step| matches!(step, Step::SetPassword { .. }))
        {
            // It would ignore the hash, and set an empty password.
            return Err(not_a_copy("a password was changed, and etcd 3.4 cannot take its hash"));
        }
        if let Some((before, after)) = found.revision.zip(wanted.revision) {
            match after.checked_sub(before + steps.len() as u64) {
                Some(missing) => steps.extend(padding(wanted, missing)),
                None if found.is_ahead || wanted.passwords.is_empty() => {}
                None => {
                    Step::AddRole(AHEAD.to_owned()).send(client).await?;
                    self.has_ahead_role = true;
                }
            }
        }
        for step in steps {
            step.send(client).await?;
        }
        if enables {
            pb::AuthEnableRequest {}.send_to(client).await?;
        }
        let copy = Users { revision: None, ..Users::of(client).await? };
        match wanted.difference(&copy) {
            Some(what) => Err(not_a_copy(format!("{what} cannot be copied"))),
            None if is_changed => self.report.note("copied the changes of users and roles"),
            None => Ok(()),
        }
    }
}

/// Steps that only raise the auth revision: a user gets its own password again.
fn padding(users: &Users, count: u64) -> Vec<Step> {
    let hashes = users.passwords.iter().filter_map(|(user, password)| match password {
        Password::Hash(hash) => Some((user.clone(), hash.clone())),
        Password::None => None,
    });
    // The caller is usually root, and would log in again after each step.
    let chosen = hashes.min_by_key(|(user, _)| user == "root");
    match (chosen, usize::try_from(count)) {
        (Some((user, hash)), Ok(count @ ..=PADDING_MAX)) => {
            vec![Step::SetPassword { user, hash }; count]
        }
        _ => Vec::new(),
    }
}
