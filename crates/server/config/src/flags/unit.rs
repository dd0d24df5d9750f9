//! Lets a flag that counts bytes or time take a unit: `8GiB`, `1.5s`.
//!
//! A plain number means what it means in etcd.

use std::time::Duration;

use conventions::{EXPECTED_SIZE, duration, parse_size};

use super::Flag;
use super::value::{Kind, Value, ValueError};

/// What a plain number counts.
#[derive(Clone, Copy)]
pub(crate) enum Unit {
    Bytes(u64),
    Time(Duration),
}

impl Flag {
    /// Parses the text of a flag, a variable or a key.
    pub(crate) fn parse(&self, text: &str) -> Result<Value, ValueError> {
        match (self.kind.parse(text), self.unit()) {
            (Err(ValueError::Form), Some(unit)) => self.kind.parse(&unit.count(text)?.to_string()),
            (parsed, _) => parsed,
        }
    }

    pub(crate) fn unit(&self) -> Option<Unit> {
        if !matches!(self.kind, Kind::Int | Kind::Uint | Kind::Uint32) {
            return None;
        }

        match self.name {
            "heartbeat-interval" | "election-timeout" => Some(Unit::Time(Duration::from_millis(1))),
            "auth-token-ttl" => Some(Unit::Time(Duration::from_secs(1))),
            name if name.contains("-megabytes") => Some(Unit::Bytes(1 << 20)),
            name if name.contains("-bytes") => Some(Unit::Bytes(1)),
            _ => None,
        }
    }
}

impl Unit {
    fn count(self, text: &str) -> Result<u64, ValueError> {
        let count = match self {
            // Whoever writes `1.5` has forgotten the unit.
            _ if !text.ends_with(char::is_alphabetic) => None,
            Unit::Bytes(unit) => parse_size(text).ok().map(|bytes| bytes.div_ceil(unit)),
            Unit::Time(unit) => duration::parse_count(text, unit).map(i64::cast_unsigned),
        };

        count.ok_or(self.error())
    }

    pub(crate) fn error(self) -> ValueError {
        ValueError::Expected(match self {
            Unit::Bytes(_) => EXPECTED_SIZE,
            Unit::Time(_) => duration::EXPECTED,
        })
    }
}
