//! Every combination of what can have happened to three voters overnight, started through [`start_plan::decide`].
//!
//! ```text
//! a cluster with writes ─▶ a Condition for each member ─▶ boots, kills, one act ─▶ undo the mistakes ─▶ follow the advice
//! ```
//!
//! | file | job |
//! |---|---|
//! | `conditions` | what happens to the volumes |
//! | `machine`, `startup` | a volume with its marks, and the shell that carries out the steps |
//! | `site` | time, connections and clients |
//! | `operator` | the commands, and the remedies |
//! | `ledger` | what was acknowledged, and which losses are accepted |
//! | `cases` | fixed orders of faults, each with its right outcome |
//! | `scripts` | five exchanges as text |
//!
//! Disks and messages take no time here. [`run`](super::run) has the faults within a run.

mod cases;
mod conditions;
mod ledger;
mod machine;
mod operator;
mod scripts;
mod site;
mod startup;

use std::collections::BTreeSet;

use fastrand::Rng;
use start_plan::{InitialState, Remedy};

use super::settings::pick;
use crate::checks::Violation;
pub use cases::run_cases;
pub use conditions::Condition;
pub use ledger::Accepted;
pub use operator::Act;
pub use scripts::SCRIPTS;
use site::Site;

/// So many seeds in a row have each combination once.
pub const COMBINATIONS: u64 = (Condition::ALL.len() as u64).pow(3);
/// The ticks in which the members boot, and the ticks until the operator looks at them.
const BOOT_TICKS: u64 = 60;
const NIGHT_TICKS: u64 = 150;

/// What a seed has drawn.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The first three are enumerated.
    pub conditions: Vec<Condition>,
    /// A further member is a standby.
    pub voters: usize,
    pub state: InitialState,
    /// The first writes, and some old copies, are from before format level 4.
    pub has_early_history: bool,
    /// That history is long, and the logs still have all of it.
    pub keeps_logs: bool,
    pub has_kills: bool,
    pub act: Option<Act>,
    /// The operator undoes the mistakes before reading the advice.
    pub undoes: bool,
}

/// What has happened in a run.
#[derive(Clone, Debug, Default)]
pub struct Report {
    pub accepted: BTreeSet<Accepted>,
    pub remedies: BTreeSet<Remedy>,
    /// Undoing the mistakes had to heal the cluster, and has.
    pub has_healed: bool,
}

impl Plan {
    pub fn new(seed: u64, rng: &mut Rng) -> Plan {
        // The factor is coprime to the count, so that a short sample has all conditions in all places.
        let (number, count) =
            ((seed % COMBINATIONS * 587 % COMBINATIONS) as usize, Condition::ALL.len());
        let mut conditions: Vec<_> =
            (0..3).map(|at| Condition::ALL[number / count.pow(at) % count]).collect();
        let voters = pick(rng, &[3, 3, 3, 3, 3, 5]);
        for _ in 3..voters + usize::from(rng.u8(..4) == 0) {
            conditions.push(if rng.bool() { Condition::Sound } else { pick(rng, &Condition::ALL) });
        }
        let has_early_history = rng.u8(..3) == 0;
        Plan {
            conditions,
            voters,
            state: pick(rng, &[InitialState::New, InitialState::New, InitialState::Auto]),
            has_early_history,
            keeps_logs: has_early_history && rng.bool(),
            has_kills: rng.bool(),
            act: (rng.u8(..3) == 0).then(|| pick(rng, &Act::ALL)),
            undoes: rng.u8(..4) > 0,
        }
    }

    /// Whether a quorum has lost nothing, so that no command may be needed.
    fn must_heal(&self) -> bool {
        let whole = self.conditions[..self.voters].iter().filter(|it| it.can_be_undone()).count();
        self.undoes && self.act.is_none() && whole * 2 > self.voters
    }
}

/// Runs one seed.
///
/// # Errors
/// A promise was broken; the text says which, and has the plan.
pub fn run(seed: u64) -> Result<Report, Violation> {
    let mut rng = Rng::with_seed(seed);
    let plan = Plan::new(seed, &mut rng);
    let mut site = Site::new(plan.voters, plan.state, rng);
    site.follow(&plan).map_err(|what| format!("{what}\n{plan:?}\n{site}"))?;
    Ok(site.report)
}

impl Site {
    fn follow(&mut self, plan: &Plan) -> Result<(), Violation> {
        self.prepare(plan)?;
        let survived = self.surviving_keys();
        let boots: Vec<u64> =
            self.machines.iter().map(|_| self.rng.u64(..BOOT_TICKS) * self.rng.u64(..2)).collect();
        let act_tick = self.rng.u64(BOOT_TICKS / 2..NIGHT_TICKS);
        self.has_kills = plan.has_kills;
        for tick in 0..NIGHT_TICKS {
            for at in (0..boots.len().min(self.machines.len())).filter(|at| {
                boots[*at] == tick && plan.conditions.get(*at) != Some(&Condition::Down)
            }) {
                self.machines[at].restart();
            }
            if let Some(act) = plan.act.filter(|_| tick == act_tick) {
                self.act(act)?;
            }
            self.pass(1)?;
        }
        self.has_kills = false;
        self.machines.truncate(plan.conditions.len());
        self.stand_in = None;
        if plan.undoes {
            self.undo();
        }
        if plan.must_heal() {
            let quorum = self.settle(|site| Ok(site.serving()?.len() * 2 > plan.voters))?;
            self.report.has_healed = quorum && self.report.accepted.is_empty();
            if !self.report.has_healed && !self.has_split(Accepted::OldCopyUnexposed) {
                return Err(
                    "the cluster does not serve all its data after the mistakes are undone"
                        .to_owned(),
                );
            }
        }
        self.follow_advice()?;
        self.check_survived(&survived)
    }
}
