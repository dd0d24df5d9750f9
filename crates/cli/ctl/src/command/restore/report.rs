//! What `restore` and `undo` print before and after their writes.

use ctl_core::cluster::Context;
use ctl_core::failure::Failure;
use ctl_core::output::{Change, Text, inline_value, print_json, print_line, say, shown};
use key_tools::excerpt::Excerpt;
use key_tools::json_line::JsonLine;
use key_tools::restore::{Counts, Kind, Step};
use key_tools::store::Selection;
use key_tools::writes::{Outcome, Rejection};
use serde_json::json;

use super::{Origin, Preview};

/// The keys of each kind that are listed before the question, and the rejected ones afterwards.
const LISTED_KEYS_MAX: usize = 10;

impl Preview {
    /// Prints the whole plan.
    pub(super) fn print(&self, context: &Context) -> Result<(), Failure> {
        let (name, revision) = (self.name(), self.revision);
        match (&self.keys, self.steps.first()) {
            _ if context.wants_json() => print_json(&self.as_json(None)),
            (Selection::Prefix(_) | Selection::Range { .. }, _) => self.text(usize::MAX).print(),
            (Selection::Key(_), None) => {
                print_line(format_args!("{name} has the value of revision {revision}"))
            }
            (Selection::Key(_), Some(step)) => {
                let now = step
                    .current
                    .as_ref()
                    .map_or("no value".to_owned(), |kv| inline_value(&kv.value));
                self.say_lease(step);
                print_line(format_args!(
                    "{name} has {now}, and would get {}",
                    inline_value(&step.value)
                ))
            }
        }
    }

    /// Shows the plan, and asks. A script needs `--yes`.
    pub(super) fn confirm(&self, context: &Context) -> Result<(), Failure> {
        let is_unconfirmed = !context.asks() && !context.options.yes;
        match context.wants_json() {
            true if is_unconfirmed => self.print(context)?,
            true => self.text(LISTED_KEYS_MAX).say(),
            false => self.text(LISTED_KEYS_MAX).print()?,
        }
        let source = match self.origin {
            Origin::Own => "",
            Origin::Other => " from the backup of another keyspace or cluster",
            Origin::Unknown => " from a file that may be of another keyspace or cluster",
        };
        if is_unconfirmed {
            let advice = format!("Add `--yes` to make these changes{source}.");
            return Err(Failure::error("nothing was changed").advise(advice));
        }
        context.confirm(&format!("This writes {}{source}", keys(self.counts.writes())))
    }

    pub(super) fn print_outcome(
        &self,
        context: &Context,
        outcome: &Outcome,
    ) -> Result<(), Failure> {
        let (name, revision) = (self.name(), self.revision);
        match (&self.keys, outcome.rejected.first()) {
            _ if context.wants_json() => print_json(&self.as_json(Some(outcome)))?,
            (Selection::Key(_), Some((_, why))) => {
                let failure = Failure::error(format!("{name} {}", reason(*why)));
                return Err(failure.advise("Look at it, and try again."));
            }
            (Selection::Key(_), None) => {
                self.steps.iter().for_each(|step| self.say_lease(step));
                print_line(format_args!("{name} has the value of revision {revision} again"))?;
            }
            _ if self.undone.is_some() => {
                print_line(format_args!("Restored {}.", keys(outcome.written)))?
            }
            _ => {
                print_line(format_args!(
                    "Restored {} to revision {revision}.",
                    keys(outcome.written)
                ))?;
            }
        }
        for (write, why) in outcome.rejected.iter().take(LISTED_KEYS_MAX) {
            say(format_args!("{} {}", shown(&write.key), reason(*why)));
        }
        let flag = if self.undone.is_some() { String::new() } else { format!(" --rev {revision}") };
        match outcome.rejected.len() {
            0 => Ok(()),
            count => Err(Failure::error(format!("{} could not be restored", keys(count)))
                .advise(format!("`--dry-run{flag}` lists what still differs."))),
        }
    }

    fn say_lease(&self, step: &Step) {
        if step.current.as_ref().is_some_and(|kv| kv.lease == 0) && step.lease != 0 {
            say(format_args!(
                "Warning: {} gets the lease {:x} back, and ends with it.",
                self.name(),
                step.lease
            ));
        }
        if step.loses_lease {
            say(format_args!(
                "Warning: its lease has ended, so {} is restored as a permanent key.",
                self.name()
            ));
        }
    }

    fn text(&self, listed_max: usize) -> Text {
        let (mut text, mut excerpt) = (Text::default(), Excerpt::new(listed_max));
        self.steps.iter().for_each(|step| excerpt.add(step, step));
        excerpt.lines().into_iter().for_each(|step| add_step(&mut text, step));
        let omitted = excerpt.omitted();
        if omitted > 0 {
            text.line(format_args!("... and {omitted} more, which --dry-run lists"));
        }
        let Counts { created, changed, deleted, skipped, kept, leased, .. } = self.counts;
        let Counts { made_permanent, deleted_with_lease, .. } = self.counts;
        let goal = match self.undone {
            Some(revisions) => format!("Undo of {revisions}"),
            None => format!("Back to revision {}", self.revision),
        };
        text.line(format_args!(
            "{goal}: {created} to create, {changed} to change, {deleted} to delete."
        ));
        for (count, note) in [
            (kept, "Left alone, because of a later change"),
            (skipped, "Left alone, because the lease has ended (see --allow-permanent)"),
            (leased, "Left to the client that has the lease (see --include-leased)"),
            (made_permanent, "Without a lease afterwards, and so permanent"),
            (deleted_with_lease, "To delete, although a running client holds the lease"),
        ] {
            if count > 0 {
                text.line(format_args!("{note}: {}.", keys(count)));
            }
        }
        text
    }

    /// Without an `outcome`, nothing was written.
    fn as_json(&self, outcome: Option<&Outcome>) -> serde_json::Value {
        let step = |step: &Step| {
            let mut object = json!(JsonLine::new(&step.key, None).with_lease(step.lease));
            object["action"] =
                ["create", "change", "delete", "skip", "keep", "leased"][step.kind as usize].into();
            object["loses_lease"] = step.loses_lease.into();
            object
        };
        let rejected = outcome.iter().flat_map(|it| &it.rejected).map(|(write, why)| {
            let mut object = json!(JsonLine::new(&write.key, None));
            object["reason"] = reason(*why).into();
            object
        });
        json!({
            "revision": self.revision,
            "steps": self.steps.iter().map(step).collect::<Vec<_>>(),
            "written": outcome.map_or(0, |outcome| outcome.written),
            "rejected": rejected.collect::<Vec<_>>(),
        })
    }
}

fn add_step(text: &mut Text, step: &Step) {
    let name = shown(&step.key);
    let (change, has_lease) = match step.kind {
        Kind::Create => (Change::New, step.lease != 0),
        Kind::Change => (Change::Changed, step.lease != 0),
        Kind::Delete => (Change::Deleted, step.current.as_ref().is_some_and(|kv| kv.lease != 0)),
        Kind::Skip => return text.line(format_args!("  {name} (its lease has ended)")),
        Kind::Keep => return text.line(format_args!("  {name} (was changed again)")),
        Kind::Leased => return text.line(format_args!("  {name} (belongs to a lease)")),
    };
    match (step.loses_lease, has_lease) {
        (true, _) => text.change(change, format_args!("{name} (loses its lease)")),
        (false, true) => text.change(change, format_args!("{name} (with a lease)")),
        (false, false) => text.change(change, name),
    }
}

fn reason(rejection: Rejection) -> &'static str {
    match rejection {
        Rejection::Guard => "was changed in the meantime",
        Rejection::LeaseEnded => "has lost its lease in the meantime",
        Rejection::TooLarge => "is larger than the members accept",
    }
}

fn keys(count: usize) -> String {
    if count == 1 { "1 key".to_owned() } else { format!("{count} keys") }
}
