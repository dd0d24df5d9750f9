//! Reads numeric settings.

use std::time::Duration;

use crate::error::InvalidConfig;
use crate::notice::Notice;
use crate::settings::Settings;

/// The values that a numeric setting accepts, both included.
#[derive(Clone, Copy)]
pub(crate) struct Bounds {
    pub(crate) min: u64,
    pub(crate) max: u64,
}

/// The value of a duration flag for which zero means never.
pub(crate) fn positive(settings: &Settings, name: &str) -> Option<Duration> {
    Some(settings.duration(name).as_std()).filter(|duration| !duration.is_zero())
}

/// The value of a duration flag that must be at least a millisecond.
pub(crate) fn nonzero(settings: &Settings, flag: &'static str) -> Result<Duration, InvalidConfig> {
    positive(settings, flag).filter(|time| time.as_millis() > 0).ok_or(InvalidConfig::NoTime(flag))
}

/// The value of a flag that counts things in memory.
pub(crate) fn bounded_size(
    settings: &Settings,
    flag: &'static str,
    bounds: Bounds,
) -> Result<usize, InvalidConfig> {
    Ok(usize::try_from(bounded(settings, flag, bounds)?).unwrap_or(usize::MAX))
}

/// The value of a flag that has no bounds in etcd, moved into ours.
pub(crate) fn clamped(settings: &mut Settings, flag: &'static str, bounds: Bounds) -> u64 {
    let used = settings.uint(flag).clamp(bounds.min, bounds.max);
    if used != settings.uint(flag) {
        settings.note(Notice::Adjusted { flag, used: used.to_string() });
    }
    used
}

pub(crate) fn bounded(
    settings: &Settings,
    flag: &'static str,
    Bounds { min, max }: Bounds,
) -> Result<u64, InvalidConfig> {
    match settings.uint(flag) {
        value if (min..=max).contains(&value) => Ok(value),
        value => Err(InvalidConfig::OutOfBounds { flag, value, min, max }),
    }
}
