//! `member apply`: checks the steps of [`plans::members`], carries them out, and looks at the cluster again before each.

mod list;
mod rollout;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use clap::Args;
use ctl_core::cluster::Context;
use ctl_core::failure::Failure;
use ctl_core::output::{Format, Output, print_line, say, shown};
use metastore_proto::etcdserverpb as pb;
use plans::members::{Cluster, Fault, Role, Step, Unfit, Wanted, remaining};
use serde_json::json;

use super::session::Session;
use super::survey;
use crate::obstacle::{Obstacle, STEP_PAUSE, STEP_WAIT_MAX};
use crate::regions;
use rollout::Rollout;

/// The format level that has places.
const PLACES_LEVEL: u64 = 4;
/// The wait for a member without a quorum. It is short, because the search for one with a quorum has timed out before.
const LAST_KNOWN_WAIT_MIN: Duration = Duration::from_secs(6);

/// Makes the listed members the voters of the cluster: opens a place for each new one, and removes the others.
///
/// A process with --initial-cluster-state=auto fills its place. Standbys are not changed. If the command is interrupted, run it again.
#[derive(Debug, Args)]
pub(crate) struct Apply {
    /// All wanted members, as in --initial-cluster.
    #[arg(value_name = "NAME=PEER_URL,...")]
    members: String,
    /// Check and print the steps, and change nothing.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    rollout: Rollout,
}

impl Apply {
    pub(super) async fn run(self, context: &Context) -> Result<(), Failure> {
        let (wanted, output) = (list::parse(&self.members)?, regions::output(context)?);
        let mut session = match reach(context).await {
            Ok(Reached::Quorum(session)) => *session,
            Ok(Reached::LastKnown(cluster)) => return without_quorum(cluster, &wanted, output),
            Err(failure) => {
                self.rollout.excuse(&wanted, failure).await?;
                let cluster = Cluster { members: Vec::new(), leader: 0 };
                return report(output, &wanted, &Plan { steps: Vec::new(), cluster }, false);
            }
        };
        // A member that has just restarted needs a moment.
        let deadline = Instant::now() + context.options.command_timeout.min(STEP_WAIT_MAX);
        let mut plan = loop {
            match check(&mut session, &wanted, &self.rollout).await {
                Ok(plan) => break plan,
                Err(Obstacle::Passing(_)) if Instant::now() < deadline => {}
                Err(Obstacle::Passing(failure) | Obstacle::Lasting(failure)) => {
                    return Err(failure.map_message(|why| format!("{why}; nothing was changed")));
                }
            }
            tokio::time::sleep(STEP_PAUSE).await;
        };
        if self.dry_run || plan.steps.is_empty() {
            plan.steps.iter().try_for_each(|step| print(output, &format!("would {step}")))?;
        } else {
            let removals = plan.steps.iter().filter(|step| matches!(step, Step::Remove { .. }));
            let removals = removals.map(Step::to_string).collect::<Vec<_>>().join(" and ");
            if !removals.is_empty() {
                context.confirm(&format!("This will {} for good", shown(removals.as_bytes())))?;
            }
            plan = carry_out(&mut session, &wanted, &plan.steps, output).await?;
        }
        report(output, &wanted, &plan, !self.dry_run || plan.steps.is_empty())
    }
}

/// Steps, and the cluster as it was last seen.
struct Plan {
    steps: Vec<Step>,
    cluster: Cluster,
}

enum Reached {
    Quorum(Box<Session>),
    LastKnown(Cluster),
}

async fn reach(context: &Context) -> Result<Reached, Failure> {
    let context = &context.with_password_asked()?;
    let silence = match Session::open(context).await.map_err(Obstacle::from) {
        Ok(session) => return Ok(Reached::Quorum(Box::new(session))),
        Err(Obstacle::Lasting(failure)) => return Err(failure),
        Err(Obstacle::Passing(silence)) => silence,
    };
    let wait = context.options.command_timeout.max(LAST_KNOWN_WAIT_MIN);
    let last_known = tokio::time::timeout(wait, survey::last_known(context)).await;
    last_known.unwrap_or(Err(silence)).map(Reached::LastKnown)
}

/// Succeeds if the list needs no change, so that a hook does not block the rollout that would bring the quorum back.
fn without_quorum(cluster: Cluster, wanted: &[Wanted], output: Output) -> Result<(), Failure> {
    if !cluster.can_run_as(wanted) {
        let message = "the list differs from the members, and no member with a quorum responds; nothing was changed";
        return Err(Failure::error(message)
            .advise("Start the missing members first. If they are lost for good, see `recover`."));
    }
    say(
        "Warning: no member with a quorum responds. The list fits the last known members, and nothing was changed.",
    );
    report(output, wanted, &Plan { steps: Vec::new(), cluster }, false)
}

/// Everything that can be known before the first change.
async fn check(
    session: &mut Session,
    wanted: &[Wanted],
    rollout: &Rollout,
) -> Result<Plan, Obstacle> {
    let plan = make_plan(session, wanted).await?;
    if let Some(Step::Promote(new)) = plan.steps.first()
        && plan.cluster.find(new).is_some_and(|it| it.fault == Some(Fault::Down))
    {
        return Err(explain(Unfit::Faulty { name: new.name.clone(), fault: Fault::Down }));
    }
    if plan.steps.iter().any(|step| matches!(step, Step::OpenPlace(_)))
        && survey::active_level(session.member()).await? < PLACES_LEVEL
    {
        let message =
            format!("a new member needs format level {PLACES_LEVEL}, which is not active");
        let advice =
            "It is activated once all members respond. `upgrade status` shows who is missing.";
        // A new cluster activates it a moment after its startup.
        return Err(Obstacle::Passing(Failure::error(message).advise(advice)));
    }
    rollout.check_restarts(session, &plan.cluster, wanted).await?;
    Ok(plan)
}

async fn make_plan(session: &mut Session, wanted: &[Wanted]) -> Result<Plan, Obstacle> {
    let cluster = survey::current(session).await?;
    let steps = remaining(&cluster, wanted).map_err(explain)?;
    let staying: Vec<u64> = wanted.iter().filter_map(|it| Some(cluster.find(it)?.id)).collect();
    if !steps.is_empty() {
        session.move_to(&staying).await?;
    }
    Ok(Plan { steps, cluster })
}

/// Returns the steps that it has taken.
async fn carry_out(
    session: &mut Session,
    wanted: &[Wanted],
    confirmed: &[Step],
    output: Output,
) -> Result<Plan, Failure> {
    let interference = || Failure::error("somebody else changes the members");
    let removal = |step: &Step| if let Step::Remove { id, .. } = step { Some(*id) } else { None };
    let (mut taken, mut deadline) = (Vec::new(), Instant::now() + STEP_WAIT_MAX);
    loop {
        let attempt = match make_plan(session, wanted).await {
            Ok(Plan { steps, cluster }) => {
                // One attempt is enough: a preferred region would take the leadership back each time.
                let is_due =
                    |it: &Step| !matches!(it, Step::MoveLeadership { .. }) || !taken.contains(it);
                let Some(step) = steps.into_iter().find(is_due) else {
                    return Ok(Plan { steps: taken, cluster });
                };
                if removal(&step)
                    .is_some_and(|id| confirmed.iter().all(|it| removal(it) != Some(id)))
                {
                    return Err(interference());
                }
                if !taken.contains(&step) {
                    print(output, &step.to_string())?;
                    taken.push(step.clone());
                    deadline = Instant::now() + STEP_WAIT_MAX;
                }
                attempt(session, &cluster, &step).await
            }
            Err(obstacle) => Err(obstacle),
        };
        let why = match attempt {
            Ok(()) if Instant::now() < deadline => continue,
            Ok(()) => interference(),
            Err(Obstacle::Passing(failure)) => failure,
            Err(Obstacle::Lasting(failure)) => return Err(failure),
        };
        if Instant::now() >= deadline {
            return Err(
                why.advise("The change is unfinished. Run the command again to continue it.")
            );
        }
        tokio::time::sleep(STEP_PAUSE).await;
    }
}

async fn attempt(session: &Session, cluster: &Cluster, step: &Step) -> Result<(), Obstacle> {
    let member = session.member();
    match step {
        Step::Remove { id, .. } => drop(member.call(pb::MemberRemoveRequest { id: *id }).await?),
        Step::OpenPlace(new) => {
            let peer_ur_ls = new.peer_urls.iter().cloned().collect();
            member.add_place(pb::MemberAddRequest { peer_ur_ls, is_learner: true }).await?;
        }
        Step::Promote(new) => {
            let learner = cluster.find(new).expect("its place is opened by an earlier step");
            if let Some(fault) = learner.fault {
                return Err(explain(Unfit::Faulty { name: new.name.clone(), fault }));
            }
            member.call(pb::MemberPromoteRequest { id: learner.id }).await?;
        }
        Step::MoveLeadership { from, to, .. } => {
            if let Err(failure) = session.move_leadership(*from, *to).await {
                let why = failure.message();
                say(format_args!(
                    "Warning: the leadership has not moved ({why}). Writes may pause for an election."
                ));
            }
        }
    }
    Ok(())
}

fn explain(unfit: Unfit) -> Obstacle {
    let failure = |text: &str| Failure::error(shown(text.as_bytes()).to_string());
    let joined = |urls: BTreeSet<String>| Vec::from_iter(urls).join(",");
    match unfit {
        Unfit::ChangedUrl { wanted: Wanted { name, peer_urls }, present } => {
            let (old, new) = (joined(present), joined(peer_urls));
            Obstacle::Lasting(
                failure(&format!("the peer URL of {name} would change from {old} to {new}"))
                    .advise("Keep the URL, or change it with `member update`, one member at a time."),
            )
        }
        Unfit::NoVoterStays => Obstacle::Lasting(
            failure("the list has none of the voters of this cluster")
                .advise("Compare it with `member list`. To replace all members, apply a list with the old and the new ones first."),
        ),
        Unfit::Unlinked(link) => Obstacle::Passing(
            failure(&format!("{link}, and both are to stay"))
                .advise("Repair the network between their peer URLs, and try again."),
        ),
        Unfit::Faulty { name, fault } => {
            let failure = failure(&format!("{name} is to stay, but {fault}"));
            match fault {
                Fault::Unknown => Obstacle::Lasting(failure.advise("Upgrade it first, or use `member remove`.")),
                _ => Obstacle::Passing(failure.advise(
                    "A voter leaves only while all that stay are healthy. Start the member or wait for it, and try again.",
                )),
            }
        }
    }
}

fn report(output: Output, wanted: &[Wanted], plan: &Plan, is_done: bool) -> Result<(), Failure> {
    let [voters, places, standbys] = [Role::Voter, Role::Learner, Role::Standby].map(|role| {
        let has_role = |it: &&Wanted| plan.cluster.find(it).is_some_and(|it| it.role == role);
        wanted.iter().filter(has_role).map(|it| it.name.as_str()).collect::<Vec<_>>()
    });
    for name in standbys {
        say(format_args!("Warning: {name} stays a standby. `member promote` makes it a voter."));
    }
    if output.format == Format::Json {
        let steps: Vec<String> = plan.steps.iter().map(Step::to_string).collect();
        return print_line(
            json!({"steps": steps, "voters": voters, "places": places, "is_done": is_done}),
        );
    }
    for (title, names) in [("Voters", voters), ("Places that wait for their members", places)] {
        if is_done && !names.is_empty() {
            print(output, &format!("{title}: {}", names.join(", ")))?;
        }
    }
    Ok(())
}

/// Prints a line for people.
fn print(output: Output, line: &str) -> Result<(), Failure> {
    if output.format == Format::Json { Ok(()) } else { print_line(shown(line.as_bytes())) }
}
