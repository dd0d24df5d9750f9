//! What a seed stands for: a set-up and a sequence of steps.

use super::steps::{REPEATABLE, Step, UPGRADE};

/// Enough for steps to meet what earlier ones have left, and few enough to repeat a failure in a minute or two.
const STEP_COUNT: usize = 8;

pub(super) struct Plan {
    pub(super) seed: u64,
    pub(super) setup: Options,
    pub(super) steps: Vec<Step>,
}

/// How the cluster is set up.
#[derive(Clone, Copy, Debug)]
pub(super) struct Options {
    pub(super) has_rocksdb: bool,
    pub(super) has_tls: bool,
    pub(super) has_users: bool,
    pub(super) has_encryption: bool,
    pub(super) has_tenants: bool,
    /// From the beginning. A step that needs a standby adds one.
    pub(super) has_standby: bool,
    /// Without scheduled backups, the operator saves snapshots.
    pub(super) has_backup_store: bool,
    pub(super) has_jwt: bool,
}

impl Plan {
    pub(super) fn draw(seed: u64) -> Plan {
        let has = |bit: u8| option_bits(seed) & (1 << bit) != 0;
        let setup = Options {
            has_rocksdb: has(0) && cfg!(feature = "rocksdb"),
            has_tls: has(1),
            has_users: has(2),
            has_encryption: has(3),
            has_tenants: has(4),
            has_standby: has(5),
            has_backup_store: has(6),
            has_jwt: has(7),
        };
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut steps = Vec::from_iter((rng.u8(..4) == 0).then_some(UPGRADE));
        steps.resize_with(STEP_COUNT, || REPEATABLE[rng.usize(..REPEATABLE.len())]);
        Plan { seed, setup, steps }
    }

    /// Replaces the steps by those in a list such as `wipe,recover`.
    pub(super) fn with_steps(self, list: &str) -> Plan {
        let all = [REPEATABLE, &[UPGRADE]].concat();
        let find = |name| {
            let step = all.iter().find(|step| step.name == name);
            *step.unwrap_or_else(|| panic!("{name:?} is none of the steps {}", names(&all)))
        };
        Plan { steps: list.split(',').map(find).collect(), ..self }
    }

    pub(super) fn begins_with_older_release(&self) -> bool {
        self.steps.iter().any(|step| step.name == UPGRADE.name)
    }

    /// The command that repeats it.
    pub(super) fn command(&self) -> String {
        let (seed, engine, steps) = (self.seed, self.setup.engine(), names(&self.steps));
        format!("cargo xtask soak --drill --seed {seed} --engine {engine} --steps {steps}")
    }
}

impl Options {
    pub(super) fn engine(self) -> &'static str {
        if self.has_rocksdb { "rocksdb" } else { "memory" }
    }
}

/// One bit for each option. The factor is odd, so any 256 consecutive seeds have all combinations.
pub(super) fn option_bits(seed: u64) -> u8 {
    seed.wrapping_mul(157).to_le_bytes()[0]
}

fn names(steps: &[Step]) -> String {
    steps.iter().map(|step| step.name).collect::<Vec<_>>().join(",")
}
