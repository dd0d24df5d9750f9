//! How many revisions a restore skips, so that no client takes a new revision for one that it has
//! seen.
//!
//! ```text
//! a file                                        none, as in etcd
//! a store, at revision 540                      a billion: the cluster begins at 1,000,000,540
//! the same, after that cluster has had backups  two billion
//! ```
//!
//! Every member is restored on its own machine, and all must arrive at the same number.

use std::collections::BTreeMap;
use std::num::NonZeroU64;

use anyhow::{Result, ensure};
use state::ClusterId;
use state::catalog::Catalog;
use state::checkpoint::CheckpointHeader;
use storage::restore::{RestoredState, RevisionBump};

use super::opened::Opened;
use super::source::Source;
use crate::arguments::{Arguments, BadArguments};

const BILLION: u64 = 1_000_000_000;
/// Thousands of such restores leave a revision far from overflowing.
const BUMP_LIMIT: u64 = 1 << 48;
const DEFAULT: RevisionBump = RevisionBump(NonZeroU64::new(BILLION));

/// Clients may have seen so many revisions after the last backup of their cluster.
pub(super) const UNSAVED_REVISIONS_MAX: u32 = 500_000_000;

/// What the flags ask for. A bump always compacts, or a client could read revisions that never
/// existed.
pub(super) fn requested(
    arguments: &Arguments,
    source: &Source,
) -> Result<RevisionBump, BadArguments> {
    let amount: u64 = arguments.number("bump-revision", "a number below 2^48")?;
    if amount >= BUMP_LIMIT {
        return Err(BadArguments("--bump-revision must be a number below 2^48".to_owned()));
    }
    let given = RevisionBump(NonZeroU64::new(amount));

    let is_store = matches!(source, Source::Archive(_));
    let takes_default = arguments.get("bump-revision").is_none() && !arguments.is_on("follow");
    let bump = if is_store && takes_default { DEFAULT } else { given };

    // With a file, the two flags belong together, as in etcd.
    let is_consistent = match is_store {
        true => bump.0.is_none() || arguments.get("mark-compacted") != Some("false"),
        false => bump.0.is_some() == arguments.is_on("mark-compacted"),
    };
    if !is_consistent {
        return Err(BadArguments("--mark-compacted required if --revision-bump > 0".to_owned()));
    }

    Ok(bump)
}

/// Makes several billions of one, if the store shows that clients have seen the first ones. `leads`
/// is [`Opened::leads`], and `is_own` says whether a bump would give the new member this cluster id.
pub(super) fn raised(
    requested: RevisionBump,
    leads: &BTreeMap<ClusterId, u64>,
    is_own: impl Fn(ClusterId, RevisionBump) -> Result<bool>,
) -> Result<RevisionBump> {
    if requested != DEFAULT {
        return Ok(requested);
    }

    let billions = |count: u64| RevisionBump(NonZeroU64::new(count * BILLION));

    // The members that were restored first may serve already, and write backups.
    for (&cluster, lead) in leads {
        let bump = billions(lead / BILLION);
        if bump.0.is_some() && is_own(cluster, bump)? {
            return Ok(bump);
        }
    }

    let lead = leads.values().copied().max().unwrap_or(0);
    Ok(billions((lead + u64::from(UNSAVED_REVISIONS_MAX)).div_ceil(BILLION)))
}

/// Scheduled backups know what clients have seen.
pub(super) fn refuse_low(bump: RevisionBump, state: &RestoredState, opened: &Opened) -> Result<()> {
    if bump.0.is_none() {
        return Ok(());
    }
    let view = state.view();
    let catalog = Catalog::read(&*view)?;
    for (&id, &newest) in &opened.newest {
        let (revision, place) = match catalog.get(id).filter(|_| !id.is_default()) {
            Some(tenant) => {
                let header = CheckpointHeader::of(&*view.keyspace(id), ClusterId::default())?;
                (header.revision, format!(" in keyspace {}", tenant.name))
            }
            None => (state.revision(), String::new()),
        };
        ensure!(
            revision > newest,
            BadArguments(format!(
                "--bump-revision leads to {revision}{place}, but clients have seen {newest}: leave out more revisions"
            ))
        );
    }
    Ok(())
}

#[test]
fn a_billion_grows_until_it_passes_what_clients_have_seen() {
    let own = ClusterId(7);
    let amount = |requested: u64, leads: &[(ClusterId, u64)]| {
        let is_own = |cluster: ClusterId, bump: RevisionBump| Ok(cluster == own && bump == DEFAULT);
        let requested = RevisionBump(NonZeroU64::new(requested));

        let bump = raised(requested, &leads.iter().copied().collect(), is_own);
        bump.expect("nothing is read").0.map_or(0, NonZeroU64::get)
    };

    let other = ClusterId(1);
    assert_eq!(amount(BILLION, &[]), BILLION);
    assert_eq!(amount(BILLION, &[(other, BILLION + 5)]), 2 * BILLION);
    assert_eq!(amount(BILLION, &[(other, BILLION - 5)]), 2 * BILLION, "of an older backup");
    assert_eq!(amount(BILLION, &[(other, BILLION), (ClusterId(2), 4 * BILLION)]), 5 * BILLION);
    assert_eq!(amount(BILLION, &[(own, BILLION + 5)]), BILLION, "a member comes late");

    for exact in [0, 1000] {
        assert_eq!(amount(exact, &[(other, BILLION)]), exact);
    }
}
