//! Carries out a plan. A broken promise is a panic, after which the drill prints its report and keeps its files.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use testkit::PATIENCE;
use testkit::programs::{metastore, previous_release};

use super::budget::Budget;
use super::client::DEFAULT;
use super::journal::{Journal, say};
use super::load::Load;
use super::machines::{EAST, Machines, WEST};
use super::plan::{Options, Plan};
use super::tenants::Tenants;

/// The pause between two attempts doubles, because many of them start a process.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// A cluster, and what its operator knows about it.
pub(super) struct Drill {
    /// It is the first field, so that the clients end while the ports are still reserved.
    pub(super) load: Load,
    pub(super) machines: Machines,
    pub(super) setup: Options,
    /// The members that the operator has asked for, by the numbers of their machines.
    pub(super) roles: BTreeMap<u16, Role>,
    /// Their ids, from the first check after they have joined.
    pub(super) ids: BTreeMap<u16, u64>,
    pub(super) budget: Budget,
    pub(super) tenants: Tenants,
    pub(super) rng: fastrand::Rng,
    pub(super) journal: Journal,
    command: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Voter,
    Standby,
}

pub(super) fn run(plan: &Plan) {
    let Some(mut drill) = Drill::start(plan) else { return };
    let (begun, mut rng) = (Instant::now(), drill.rng.fork());
    let mut times = Vec::new();
    for step in &plan.steps {
        let step_begun = Instant::now();
        drill.journal.note(format!("== {}, with {:?}", step.name, drill.roles));
        // The choices of a step do not depend on how many the earlier ones have made.
        drill.rng = rng.fork();
        (step.take)(&mut drill);
        drill.check();
        times.push(format!("{} {} s", step.name, step_begun.elapsed().as_secs()));
    }
    // This finds a panic in their logs.
    drill.machines.kill(&drill.members());
    let (seed, seconds, writes) = (plan.seed, begun.elapsed().as_secs(), drill.load.writes().len());
    say(&format!("seed {seed} has passed in {seconds} s, {writes} writes: {}", times.join(", ")));
}

/// The server under test.
pub(super) fn server() -> PathBuf {
    std::env::var_os("DRILL_SERVER").map_or_else(|| metastore().into(), PathBuf::from)
}

fn older_release() -> Option<PathBuf> {
    let named = std::env::var_os("DRILL_OLDER_SERVER").map(PathBuf::from);
    named.or_else(previous_release)
}

impl Drill {
    /// Sets up the cluster. `None` means that the test is skipped.
    pub(super) fn start(plan: &Plan) -> Option<Drill> {
        let program = if plan.begins_with_older_release() { older_release()? } else { server() };
        let (setup, journal) = (plan.setup, Journal::default());
        journal.note(format!("== {setup:?}"));
        let machines = Machines::new(setup, program, journal.clone());
        let clients = EAST.iter().chain(&WEST).map(|number| machines.client(*number).clone());
        let mut drill = Drill {
            load: Load::paused(clients),
            machines,
            setup,
            roles: EAST.map(|number| (number, Role::Voter)).into(),
            ids: BTreeMap::new(),
            budget: Budget::default(),
            tenants: Tenants::default(),
            rng: fastrand::Rng::with_seed(plan.seed).fork(),
            journal,
            command: plan.command(),
        };
        EAST.iter().for_each(|number| drill.machines.configure(*number, &EAST, "new"));
        drill.machines.start(&EAST);
        drill.wait_for_health();
        if setup.has_users {
            drill.enable_authentication(DEFAULT);
        }
        if setup.has_tenants {
            drill.create_tenant();
            drill.create_tenant();
        }
        if setup.has_standby {
            drill.ensure_standby(WEST[0]);
        }
        drill.check();
        Some(drill)
    }

    pub(super) fn members(&self) -> Vec<u16> {
        self.roles.keys().copied().collect()
    }

    pub(super) fn members_except(&self, these: &[u16]) -> Vec<u16> {
        self.members().into_iter().filter(|number| !these.contains(number)).collect()
    }

    pub(super) fn voters(&self) -> Vec<u16> {
        self.members().into_iter().filter(|number| self.roles[number] == Role::Voter).collect()
    }

    /// The members that are neither down, frozen nor isolated.
    pub(super) fn reachable(&self) -> Vec<u16> {
        self.members().into_iter().filter(|number| self.machines.is_reachable(*number)).collect()
    }

    pub(super) fn draw_member(&mut self) -> u16 {
        self.rng.choice(self.members()).expect("there are members")
    }

    /// The smallest majority of the voters.
    pub(super) fn draw_majority(&mut self) -> Vec<u16> {
        let mut voters = self.voters();
        self.rng.shuffle(&mut voters);
        voters.truncate(voters.len() / 2 + 1);
        voters
    }

    /// A time below `2^bits` ms. Each order of magnitude is about as likely, because the phases of an operation differ that much.
    pub(super) fn draw_delay(&mut self, bits: u32) -> Duration {
        let limit = 1 << self.rng.u32(5..=bits);
        Duration::from_millis(self.rng.u64(limit / 2..limit))
    }
}

impl Drop for Drill {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let (logs, steps) = (self.machines.keep_files(), self.journal.text());
            let (folder, command) = (self.machines.folder().display(), &self.command);
            eprintln!("{logs}\n--- the steps\n{steps}");
            eprintln!("the files and the whole logs are in {folder}\nto repeat it: {command}");
        }
    }
}

/// Repeats an attempt until it succeeds. The drill fails with its last error if it never does.
#[track_caller]
pub(super) fn until<T>(what: &str, attempt: impl FnMut() -> Result<T, String>) -> T {
    match within(PATIENCE, attempt) {
        Ok(result) => result,
        Err(error) => panic!("{what}: not within {PATIENCE:?}: {error}"),
    }
}

/// The same for something that need not happen.
pub(super) fn within<T>(
    limit: Duration,
    mut attempt: impl FnMut() -> Result<T, String>,
) -> Result<T, String> {
    let (deadline, mut pause) = (Instant::now() + limit, PAUSE_MIN);
    loop {
        match attempt() {
            Err(_) if Instant::now() < deadline => std::thread::sleep(pause),
            result => return result,
        }
        pause = PAUSE_MAX.min(2 * pause);
    }
}

/// Lets a fault last at least this long. It is not for waiting until something has happened.
pub(super) fn let_fault_last(duration: Duration) {
    std::thread::sleep(duration);
}
