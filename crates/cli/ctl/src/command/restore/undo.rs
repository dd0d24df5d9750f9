//! `undo`: a restore of only the keys that some revisions have changed.

use std::ffi::OsString;

use clap::Args;
use ctl_core::cluster::{Cluster, Context};
use ctl_core::failure::Failure;
use ctl_core::input::bytes;
use key_tools::restore::Counts;
use key_tools::store::{Selection, is_compacted, newest_revision};
use key_tools::undo::{self, Revisions};

use super::Preview;

/// Takes back the changes of a revision, or of several.
///
/// It restores only the keys of those changes, and leaves alone those that have got another value
/// since. It shows what would change, and asks. If the command is interrupted, run it again.
#[derive(Args, Debug)]
pub(crate) struct Undo {
    /// A revision or a range, as `changes` prints them.
    #[arg(value_name = "REVISION[-REVISION]", value_parser = parse_revisions)]
    revisions: Revisions,
    /// Only the keys with this prefix.
    #[arg(default_value = "", hide_default_value = true, add = crate::complete::keys())]
    prefix: OsString,
    /// Only deletions.
    #[arg(long)]
    deletions: bool,
    /// Also restore keys whose lease has ended. They become permanent.
    #[arg(long)]
    allow_permanent: bool,
    /// Also take keys from the leases that they have now, and bring back the keys of locks.
    #[arg(long)]
    include_leased: bool,
    /// Change nothing, and print all changes.
    #[arg(long)]
    dry_run: bool,
}

struct Planned {
    preview: Preview,
    /// The keys that the revisions have changed.
    keys_count: usize,
}

impl Undo {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let context = &context.with_password_asked()?;
        let cluster = context.connect().await?;
        let Planned { preview, keys_count } =
            self.plan(context, &cluster).await.map_err(|failure| {
                match is_compacted::<Cluster>(&failure) {
                true => failure.advise(
                    "`restore --from` takes the earlier state from a snapshot or a backup store.",
                ),
                false => failure,
            }
            })?;
        if keys_count == 0 {
            self.reject_second_revision()?;
        }

        let Counts { kept, skipped, leased, .. } = preview.counts;
        if !self.dry_run && kept > 0 && kept + skipped + leased == keys_count {
            preview.print(context)?;
            return Err(Failure::error("nothing was undone, because of later changes").advise(
                "`history KEY` prints them, and `restore KEY --rev N` brings back any value in it.",
            ));
        }

        if self.dry_run || preview.counts.writes() == 0 {
            return preview.print(context);
        }
        preview.confirm(context)?;
        preview.write(context, &cluster).await
    }

    /// In `undo 4 5`, the second number is a prefix only if such keys were changed.
    fn reject_second_revision(&self) -> Result<(), Failure> {
        let Some(second) = self.prefix.to_str().filter(|it| Revisions::parse(it).is_some()) else {
            return Ok(());
        };

        let message =
            format!("no key with the prefix {second:?} was changed in {}", self.revisions);
        Err(Failure::arguments(message).advise(
            "The second argument is a prefix. Write several revisions as a range, such as 4-5.",
        ))
    }

    async fn plan(&self, context: &Context, cluster: &Cluster) -> Result<Planned, Failure> {
        let cluster = &cluster.with_progress();
        let prefix = Selection::Prefix(bytes(self.prefix.clone()).into());
        let keys = context.readable(cluster, prefix.clone()).await?;
        let preview_revision = newest_revision(cluster, keys.first()).await?;
        let undo = undo::Undo {
            revisions: self.revisions,
            keys: keys.clone(),
            only_deletions: self.deletions,
            preview_revision,
            allows_permanent: self.allow_permanent,
            includes_leased: self.include_leased,
        };
        let mut plan = undo.plan(cluster, |_| Ok(())).await?;
        let mut preview = Preview {
            undone: Some(self.revisions),
            readable: keys,
            ..Preview::new(prefix, self.revisions.before(), preview_revision)
        };
        while let Some(steps) = plan.next().await? {
            preview.add(steps);
        }
        Ok(Planned { preview, keys_count: plan.keys_count() })
    }
}

fn parse_revisions(text: &str) -> Result<Revisions, &'static str> {
    Revisions::parse(text).ok_or("write a revision such as 7, or an ascending range such as 7-9")
}
