//! What was repaired and what waits, in sentences for `metastorectl explain` and the console.
//!
//! Like the metrics, they need neither a permission nor a quorum, and show no keys. All members use the same words for what the
//! cluster has recorded, so that a reader of several can drop the repetitions.

use std::path::Path;

use futures_util::future::BoxFuture;
use member::status::member_name;
use replication::identity::has_served;
use serde::Serialize;
use state::repair::{BUDGET_MS, Cause};
use state::view::Tables;
use state::{ClusterTime, FormatLevel, MemberId};
use storage::data_dir::Location;
use thread_group::task;

use crate::ClusterApi;

/// The names of the directories with files that a member no longer uses begin like this.
const SET_ASIDE_PREFIXES: [&str; 2] = ["set-aside-", "superseded-"];

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct RepairFinding {
    pub what: String,
    pub advice: String,
    /// Otherwise it affects no request.
    pub is_problem: bool,
}

impl RepairFinding {
    /// For a member or a process that waits.
    pub fn of_wait(what: String, needs_person: bool) -> RepairFinding {
        RepairFinding::problem(
            what,
            if needs_person {
                "It waits for you"
            } else {
                "It continues by itself as soon as it can"
            },
        )
    }

    fn note(what: String, advice: &str) -> RepairFinding {
        RepairFinding { what, advice: format!("{advice}: docs/repair.md"), is_problem: false }
    }

    fn problem(what: String, advice: &str) -> RepairFinding {
        RepairFinding { is_problem: true, ..RepairFinding::note(what, advice) }
    }
}

impl ClusterApi {
    pub fn repair_findings(&self) -> BoxFuture<'_, Vec<RepairFinding>> {
        Box::pin(async move {
            let data_dir = self.config().data_dir.clone();
            let set_aside = task::spawn_blocking(move || set_aside(&data_dir)).await;
            let (config, published) = (self.config(), self.store.published());
            let (name, tables) = (&config.name, &published.tables);
            let own = self.store.own_repair().borrow().clone();
            let mut found = Vec::new();
            found.extend(
                own.wait.map(|wait| {
                    RepairFinding::of_wait(format!("{name} {own}"), wait.needs_person())
                }),
            );
            for other in &own.other_histories {
                found.push(RepairFinding::problem(
                    format!(
                        "{name} has another history than {}, and both are kept",
                        member_name(tables, *other)
                    ),
                    "Choose one, and move the data directories with the other one away",
                ));
            }
            // The tables of a member that needs a repair are old or empty.
            if own.cause.is_none() && published.applied.0 > 0 {
                found.extend(recorded(tables, self.store.cluster_time()));
            }
            if !config.auto_repair {
                let what = format!("{name} runs with --auto-repair=false");
                found.push(RepairFinding::note(what, "It stops if it needs a repair"));
            }
            for directory in set_aside.unwrap_or_default() {
                let what = format!("{name} keeps old files in {directory}, in its data directory");
                found.push(RepairFinding::note(
                    what,
                    "Delete them once you know that the cluster has all that you need",
                ));
            }
            found
        })
    }
}

/// What the log of the cluster says.
fn recorded(tables: &Tables, now: ClusterTime) -> Vec<RepairFinding> {
    if tables.format_level < FormatLevel::REPAIR {
        // A cluster raises its level by itself, once all members respond.
        if !tables.members.iter().all(has_served) {
            let what = "Nothing is repaired automatically before all members have joined";
            return vec![RepairFinding::note(
                what.to_owned(),
                "`member list` shows who is missing",
            )];
        }

        let what = "Nothing is repaired automatically before all members respond";
        return vec![RepairFinding::note(what.to_owned(), "`upgrade status` shows who is missing")];
    }
    let mut found = Vec::new();
    for (id, cause) in &tables.repairs.over_budget {
        let (name, cause) =
            (member_name(tables, MemberId(*id)), Cause::of(Some(*cause)).unwrap_or_default());
        found.push(RepairFinding::problem(
            format!("{name} has asked for a repair beyond the budget, because {cause}"),
            &format!(
                "Check its volume and its release, then run `metastorectl repair allow {name}`"
            ),
        ));
    }
    for repair in tables.repairs.recent.iter().rev() {
        let id = MemberId(repair.member);
        let (name, cause, index) = (member_name(tables, id), repair.cause(), repair.index);
        if tables.repairs.under_way(id) == Some(repair) && tables.members.get(id).is_some() {
            let what = format!("{name} is being repaired, because {cause}");
            found.push(RepairFinding::problem(what, "Keep it running until it has caught up"));
        } else if repair.is_complete && now.0.saturating_sub(repair.time_ms) < BUDGET_MS {
            let what = format!(
                "{name} was repaired within the last day, at entry {index}, because {cause}"
            );
            found.push(RepairFinding::note(what, "If you did not expect that, check its volume"));
        }
    }
    found
}

fn set_aside(data_dir: &Path) -> Vec<String> {
    let folders =
        SET_ASIDE_PREFIXES.iter().flat_map(|it| Location::new(data_dir).folders_aside(it));
    folders.filter_map(|it| Some(it.strip_prefix(data_dir).ok()?.display().to_string())).collect()
}

#[test]
fn a_format_level_without_repairs_is_named() {
    let at = |format_level| recorded(&Tables { format_level, ..Tables::default() }, ClusterTime(0));
    assert!(at(FormatLevel::REGIONS)[0].what.contains("all members respond"));
    assert_eq!(at(FormatLevel::REPAIR), []);
}
