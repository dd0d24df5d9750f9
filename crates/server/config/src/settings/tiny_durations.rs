//! Finds durations whose unit was probably forgotten.
//!
//! In a file, a plain number means nanoseconds, as in etcd. It keeps that meaning and causes a
//! warning, unless it would delete files: that cannot be undone, so the member does not start.

use std::time::Duration;

use super::Settings;
use crate::error::InvalidConfig;
use crate::flags;
use crate::flags::value::Kind;
use crate::notice::Notice;

/// Below this, any duration causes a warning.
const TINY: Duration = Duration::from_millis(1);
/// A plain number must keep files for this long.
const KEPT_MIN: Duration = Duration::from_secs(1);
/// Below this, it causes a warning. A year in milliseconds means 32 seconds.
const KEPT_PLAUSIBLE: Duration = Duration::from_secs(60);
/// The error takes a larger number for seconds.
const DAYS_MAX: i64 = 3000;

pub(super) fn check(settings: &mut Settings) -> Result<(), InvalidConfig> {
    for flag in flags::all().filter(|it| it.kind == Kind::Duration).map(|it| it.name) {
        let given = settings.duration(flag);
        if given.0 <= 0 {
            continue;
        }

        let kept = time_of_files(settings, flag);
        let lacks_unit = settings.without_unit.contains(flag);
        if lacks_unit && kept < KEPT_MIN {
            let unit = if given.0 <= DAYS_MAX { "d" } else { "s" };
            return Err(InvalidConfig::NoUnit { key: flag, number: given.0, unit });
        }

        // Whoever means nanoseconds writes whole milliseconds, and not 3600000.
        let is_unlikely = given.0 % 1_000_000 != 0 || kept < KEPT_PLAUSIBLE;
        if given.as_std() < TINY || kept < KEPT_MIN || lacks_unit && is_unlikely {
            settings.note(Notice::TinyDuration { flag, given: given.to_string() });
        }
    }

    Ok(())
}

/// How long the value of this flag lets files stay.
fn time_of_files(settings: &Settings, flag: &str) -> Duration {
    let periods = match flag {
        "backup-keep-for" | "audit-log-kept-for" => 1,
        "backup-interval" => settings.uint("backup-keep"),
        "audit-log-file-age" => settings.uint("audit-log-keep"),
        _ => 0,
    };

    match u32::try_from(periods) {
        Ok(periods @ 1..) => settings.duration(flag).as_std().saturating_mul(periods),
        _ => Duration::MAX,
    }
}
