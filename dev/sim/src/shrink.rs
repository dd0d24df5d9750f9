//! Makes a failing run simpler: fewer kinds of faults, fewer clients, less time, as long as it still fails.
//!
//! ```text
//! seed 7 fails ─▶ without leases? fails ─▶ without kill? passes, so it stays ─▶ … ─▶ one line that repeats it
//! ```

use fastrand::Rng;

use crate::checks::Violation;
use crate::cluster::{Report, Settings, run_with};

/// A run that can be repeated.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Replay {
    pub seed: u64,
    /// What is switched off; see [`Settings::parts`].
    pub without: Vec<String>,
    /// How long faults are injected, if not as long as the seed says.
    pub faulty_ms: Option<u64>,
}

impl Replay {
    pub fn of_seed(seed: u64) -> Replay {
        Replay { seed, ..Replay::default() }
    }

    /// # Errors
    /// A promise was broken; the text says which.
    pub fn run(&self) -> Result<Report, Violation> {
        let mut rng = Rng::with_seed(self.seed);
        run_with(self.settings(&mut rng), rng)
    }

    /// The settings of the run.
    pub fn settings(&self, rng: &mut Rng) -> Settings {
        let mut settings = Settings::new(rng);
        for part in &self.without {
            settings.switch_off(part);
        }
        settings.faulty_ms = self.faulty_ms.unwrap_or(settings.faulty_ms);
        settings
    }

    /// The simplest run that still `fails`.
    pub fn shrink(self, fails: &mut dyn FnMut(&Replay) -> bool) -> Replay {
        let mut simplest = self;
        for part in Settings::parts() {
            let mut simpler = simplest.clone();
            simpler.without.push(part.to_owned());
            if fails(&simpler) {
                simplest = simpler;
            }
        }
        let mut faulty_ms = simplest.settings(&mut Rng::with_seed(simplest.seed)).faulty_ms;
        while faulty_ms > 1_000 {
            faulty_ms = faulty_ms * 3 / 4;
            let simpler = Replay { faulty_ms: Some(faulty_ms), ..simplest.clone() };
            if !fails(&simpler) {
                break;
            }
            simplest = simpler;
        }
        simplest
    }
}

/// The line that repeats the run.
impl std::fmt::Display for Replay {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "cargo xtask sim --seed {}", self.seed)?;
        if !self.without.is_empty() {
            write!(f, " --without {}", self.without.join(","))?;
        }
        if let Some(faulty_ms) = self.faulty_ms {
            write!(f, " --faulty-ms {faulty_ms}")?;
        }
        Ok(())
    }
}

#[test]
fn what_a_failure_does_not_need_is_switched_off() {
    let mut tried = 0;
    let shrunk = Replay::of_seed(7).shrink(&mut |replay| {
        tried += 1;
        !replay.without.iter().any(|part| part == "kill")
            && replay.faulty_ms.is_none_or(|ms| ms > 2_000)
    });
    let all = Settings::parts().count();
    assert_eq!(shrunk.without.len(), all - 1, "{shrunk}");
    assert!(shrunk.faulty_ms.is_some_and(|ms| ms < 4_000), "{shrunk}");
    assert!(tried > all);
}
