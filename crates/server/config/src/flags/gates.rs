//! Feature gates: `--feature-gates=LeaseCheckpoint=true,AllBeta=false`.
//!
//! etcd enables unfinished features by named gates. All of its names are known here, so that a
//! misspelled one is refused. [`GATES`] says what each does here.

use std::fmt;

use GateSupport::{Met, Warned, Works};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gate {
    pub name: &'static str,
    pub stage: Stage,
    pub support: GateSupport,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// Off by default.
    Alpha,
    /// On by default.
    Beta,
}

/// What a gate does here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GateSupport {
    /// The text says what it changes.
    Works(&'static str),
    /// Its purpose is always met. The text says how.
    Met(&'static str),
    /// It has no effect, and causes a warning if it is on. The text says what happens instead.
    Warned(&'static str),
}

/// The gates of etcd 3.7, sorted by name.
#[rustfmt::skip] // One gate, one row.
pub const GATES: [Gate; 9] = [
    Gate { name: "CompactHashCheck", stage: Stage::Alpha, support: Works("the data of the members is compared every `--compact-hash-check-time`") },
    Gate { name: "FastLeaseKeepAlive", stage: Stage::Beta, support: Met("it selects one of two implementations in etcd with the same responses, and MetaStore has one") },
    Gate { name: "InitialCorruptCheck", stage: Stage::Alpha, support: Works("a member whose data differs does not start") },
    Gate { name: "LeaseCheckpoint", stage: Stage::Alpha, support: Met("a lease always keeps its remaining time when the leader changes") },
    Gate { name: "LeaseCheckpointPersist", stage: Stage::Alpha, support: Met("a lease always keeps its remaining time after a restart") },
    Gate { name: "PriorityRequest", stage: Stage::Alpha, support: Warned("an overloaded member rejects the revocation of a lease like any other write") },
    Gate { name: "SetMemberLocalAddr", stage: Stage::Alpha, support: Works("connections to other members come from the first IP address in `--initial-advertise-peer-urls` that is not a loopback address") },
    Gate { name: "StopGRPCServiceOnDefrag", stage: Stage::Alpha, support: Met("a member serves during a defragmentation, so clients need not avoid it") },
    Gate { name: "TxnModeWriteWithSharedBuffer", stage: Stage::Beta, support: Met("a transaction never copies a read buffer") },
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FeatureGates {
    on: [bool; GATES.len()],
}

/// Why a list of gates is refused. The messages are etcd's.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum GateError {
    #[error("unrecognized feature gate: {0}")]
    Unknown(String),
    #[error("missing bool value for {0}")]
    NoValue(String),
    #[error(
        "invalid value of {name}={value}, err: strconv.ParseBool: parsing {value:?}: invalid syntax"
    )]
    Value { name: String, value: String },
}

impl Default for FeatureGates {
    fn default() -> FeatureGates {
        FeatureGates { on: GATES.map(|gate| gate.stage == Stage::Beta) }
    }
}

impl FeatureGates {
    /// Parses a list separated by commas. `AllAlpha` and `AllBeta` set the gates that are not listed.
    pub fn parse(text: &str) -> Result<FeatureGates, GateError> {
        let mut gates = FeatureGates::default();
        let mut named = [false; GATES.len()];
        let mut stages = Vec::new();
        for item in text.split(',').map(str::trim).filter(|item| !item.is_empty()) {
            let (name, on) = parse_item(item)?;
            match name {
                "AllAlpha" => stages.push((Stage::Alpha, on)),
                "AllBeta" => stages.push((Stage::Beta, on)),
                name => {
                    let place = position(name).ok_or(GateError::Unknown(name.to_owned()))?;
                    gates.on[place] = on;
                    named[place] = true;
                }
            }
        }
        for (stage, on) in stages {
            for (place, gate) in GATES.iter().enumerate() {
                if gate.stage == stage && !named[place] {
                    gates.on[place] = on;
                }
            }
        }
        Ok(gates)
    }

    /// # Panics
    /// If there is no gate of this name: callers pass a constant.
    pub fn is_on(&self, name: &str) -> bool {
        self.on[position(name).unwrap_or_else(|| panic!("{name} is no feature gate"))]
    }

    /// All gates and whether they are on.
    pub fn iter(&self) -> impl Iterator<Item = (Gate, bool)> {
        GATES.into_iter().zip(self.on)
    }

    /// Sets one gate, for a retired flag that became a gate.
    pub(crate) fn set(&mut self, name: &str, on: bool) {
        self.on[position(name).unwrap_or_else(|| panic!("{name} is no feature gate"))] = on;
    }
}

/// As in `--feature-gates`: those that differ from the default.
impl fmt::Display for FeatureGates {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let changed = self.iter().filter(|(gate, on)| *on != (gate.stage == Stage::Beta));
        let changed: Vec<String> =
            changed.map(|(gate, on)| format!("{}={on}", gate.name)).collect();
        f.write_str(&changed.join(","))
    }
}

fn position(name: &str) -> Option<usize> {
    GATES.iter().position(|gate| gate.name == name)
}

fn parse_item(item: &str) -> Result<(&str, bool), GateError> {
    let (name, value) = item.split_once('=').ok_or(GateError::NoValue(item.to_owned()))?;
    let (name, value) = (name.trim(), value.trim());
    let on = conventions::parse_bool(value)
        .ok_or_else(|| GateError::Value { name: name.to_owned(), value: value.to_owned() })?;
    Ok((name, on))
}

#[cfg(test)]
mod tests {
    use super::FeatureGates;

    #[test]
    fn beta_gates_are_on_by_default_and_a_listed_gate_overrides_its_group() {
        let gates = FeatureGates::default();
        assert!(gates.is_on("FastLeaseKeepAlive"));
        assert!(!gates.is_on("LeaseCheckpoint"));
        let gates = FeatureGates::parse("LeaseCheckpoint=false, AllAlpha=true,AllBeta=0");
        let gates = gates.expect("a list of gates");
        assert!(!gates.is_on("LeaseCheckpoint"), "listed");
        assert!(gates.is_on("CompactHashCheck"), "by its group");
        assert!(!gates.is_on("FastLeaseKeepAlive"), "by its group");
    }

    #[test]
    fn error_messages_are_those_of_etcd() {
        for (text, message) in [
            ("Foo=true", "unrecognized feature gate: Foo"),
            ("CompactHashCheck", "missing bool value for CompactHashCheck"),
            (
                "CompactHashCheck=maybe",
                "invalid value of CompactHashCheck=maybe, err: strconv.ParseBool: parsing \
                 \"maybe\": invalid syntax",
            ),
        ] {
            assert_eq!(FeatureGates::parse(text).expect_err(text).to_string(), message);
        }
    }
}
