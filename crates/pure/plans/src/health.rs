//! Whether a member helps to commit writes, by its own report and that of the leader.
//!
//! It judges one member. [`stops`](crate::stops) judges what the members can do together.

use crate::members::Fault;

/// A quorum must not depend on a member that lags by more: writes would wait for it.
pub const LAG_MS_MAX: u64 = 1000;

/// What a member says about itself.
#[derive(Clone, Copy, Debug, Default)]
pub struct Report {
    pub waits_for_repair: bool,
    pub is_catching_up: bool,
    /// It has every write that was acknowledged so long ago. `None` if that is unknown.
    pub lag_ms: Option<u64>,
    /// `None` if its release does not report that.
    pub can_store: Option<bool>,
}

/// `report` is `None` if the member is silent. `is_alive` says whether it responds to the leader,
/// and is `None` if no leader has said so.
pub fn fault(report: Option<Report>, is_alive: Option<bool>) -> Option<Fault> {
    match report {
        None if is_alive == Some(true) => Some(Fault::Unreachable),
        None => Some(Fault::Down),
        Some(it) if it.can_store == Some(false) => Some(Fault::CannotStore),
        Some(it) if it.waits_for_repair => Some(Fault::Fenced),
        Some(it) if it.is_catching_up => Some(Fault::Behind),
        Some(_) if is_alive == Some(false) => Some(Fault::Down),
        Some(it) => it.lag_ms.is_none_or(|ms| ms > LAG_MS_MAX).then_some(Fault::Behind),
    }
}

#[test]
fn a_member_that_responds_may_still_have_a_fault() {
    let current = Report { lag_ms: Some(0), ..Report::default() };

    for (report, is_alive, expected) in [
        (Some(current), Some(true), None),
        (Some(current), None, None),
        (Some(current), Some(false), Some(Fault::Down)),
        (Some(Report { can_store: Some(false), ..current }), Some(true), Some(Fault::CannotStore)),
        (Some(Report { waits_for_repair: true, ..current }), None, Some(Fault::Fenced)),
        (Some(Report { is_catching_up: true, ..current }), None, Some(Fault::Behind)),
        (Some(Report { lag_ms: Some(LAG_MS_MAX + 1), ..current }), None, Some(Fault::Behind)),
        (Some(Report { lag_ms: None, ..current }), None, Some(Fault::Behind)),
        (None, None, Some(Fault::Down)),
        (None, Some(true), Some(Fault::Unreachable)),
    ] {
        assert_eq!(fault(report, is_alive), expected, "{report:?}, {is_alive:?}");
    }
}
