//! The stores of backups to which no member writes.

use crate::findings::members::{Member, Members};
use crate::findings::{Found, Kind, Survey};
use crate::metrics::label;

const WRITER: &str = "metastore_backup_writer";

const SAME_STORE: &str =
    "Give all members the same `backup-store`: docs/operations/backup.md#the-store";
const SHARE_STORE: &str = "Mount the shared disk on every member, or set `backup-writer: member`: \
    docs/operations/backup.md#the-store";
const CORRECT_KEY: &str = "`metastore config check` names the key. Correct it, and restart the \
    member: docs/operations/backup.md#the-store";

/// What a member says about its `--backup-store`.
#[derive(Default)]
struct StoreUse<'a> {
    has_store: bool,
    /// Its configuration file was meant to give it one.
    is_misspelled: bool,
    /// The hash of the address. Only the metrics tell it.
    address: Option<&'a str>,
    /// The id that the store keeps. Release 0.4.0 does not tell it.
    id: Option<&'a str>,
    is_writer: bool,
}

pub(super) fn find(survey: &Survey, members: &Members<'_>, found: &mut Found) {
    let uses: Vec<_> = members.all.iter().filter_map(|it| Some((it, StoreUse::of(it)?))).collect();

    for (Member { name, .. }, _) in uses.iter().filter(|(_, it)| it.is_misspelled) {
        let what = format!("{name} writes no backups: its configuration misspells `backup-store`");
        found.add(Kind::Backups, what, CORRECT_KEY);
    }

    let leader = leader_id(survey).and_then(|id| uses.iter().find(|(member, _)| member.id == id));
    let Some((leader, _)) = leader else { return };

    // A new leader takes a moment to say that it writes.
    let writers = uses.iter().filter(|(member, it)| it.is_writer || member.id == leader.id);
    let writers: Vec<_> = writers.map(|(_, it)| it).filter(|it| it.has_store).collect();

    for (Member { name, .. }, own) in uses.iter().filter(|(_, it)| it.has_store) {
        let mut alike = writers.iter().filter(|it| may_be_same(it.address, own.address)).peekable();

        let (cause, advice) = if alike.peek().is_none() {
            ("lacks it", SAME_STORE)
        } else if !alike.any(|it| may_be_same(it.id, own.id)) {
            ("finds another store at that address", SHARE_STORE)
        } else {
            continue;
        };

        let leader = &leader.name;
        let what = format!("No backups reach the store of {name}: the leader {leader} {cause}");
        found.add(Kind::Backups, what, advice);
    }
}

/// Without a login, only the metrics of the leader tell it.
fn leader_id(survey: &Survey) -> Option<u64> {
    let statuses = survey.endpoints.iter().filter_map(|it| it.status.as_ref());
    let leaders =
        survey.reports().filter(|it| it.metrics.value("etcd_server_is_leader") > Some(0.0));

    statuses.map(|it| it.leader).chain(leaders.filter_map(|it| it.id())).find(|id| *id != 0)
}

fn may_be_same(one: Option<&str>, other: Option<&str>) -> bool {
    one.zip(other).is_none_or(|(one, other)| one == other)
}

impl<'a> StoreUse<'a> {
    /// `None` if nothing is known.
    fn of(member: &Member<'a>) -> Option<StoreUse<'a>> {
        let metrics = member.report.map(|report| &report.metrics);
        if let Some((labels, value)) = metrics.and_then(|it| it.series(WRITER).next()) {
            let known = |name: &str| label(labels, name).filter(|value| !value.is_empty());
            let address = known("store");

            return Some(StoreUse {
                has_store: address.is_some(),
                is_misspelled: address.is_none(),
                address,
                id: known("store_id"),
                is_writer: value > 0.0,
            });
        }

        let Some(upkeep) = member.progress.and_then(|it| it.upkeep.as_ref()) else {
            // These metrics would have the series if the member had a store.
            return metrics?.value("metastore_backups_failing").map(|_| StoreUse::default());
        };

        Some(StoreUse {
            has_store: upkeep.has_backup_store,
            is_writer: upkeep.backup_age_seconds.is_some(),
            ..StoreUse::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use metastore_proto::metastore::v1::RegionMember;

    use crate::findings::{Kind, Report, Survey, diagnose};
    use crate::metrics::Metrics;

    /// The labels `store` and `store_id`, and the value.
    type Series<'a> = Option<(&'a str, &'a str, u8)>;

    /// The findings about backups if `m1` leads, and nobody has logged in.
    fn findings(series: [Series<'_>; 2]) -> Vec<String> {
        let report = |(id, series): (u64, Series<'_>)| {
            let mut text = format!(
                "etcd_server_id{{server_id=\"{id}\"}} 1\netcd_server_has_leader 1\n\
                 etcd_server_is_leader {}\nmetastore_backups_failing 0\n",
                u8::from(id == 1)
            );
            if let Some((store, id, value)) = series {
                text +=
                    &format!("{}{{store=\"{store}\",store_id=\"{id}\"}} {value}", super::WRITER);
            }

            let name = format!("m{id}");
            let mut report = Report { name, metrics: Metrics::parse(&text), ..Report::default() };
            let listed = |id| RegionMember { id, name: format!("m{id}"), ..Default::default() };
            report.cluster.members = [1, 2].map(listed).into();
            report
        };

        let endpoints = (1..).zip(series).map(report).collect();
        let found = diagnose(&Survey { endpoints, ..Survey::default() }).findings;
        found.into_iter().filter(|it| it.kind == Kind::Backups).map(|it| it.what).collect()
    }

    #[test]
    fn a_store_without_a_writer_is_found() {
        let follower = Some(("a", "1", 0));

        for (series, end) in [
            ([None, follower], "store of m2: the leader m1 lacks it"),
            ([Some(("b", "1", 1)), follower], "store of m2: the leader m1 lacks it"),
            ([Some(("a", "2", 1)), follower], "m1 finds another store at that address"),
            ([Some(("", "", 0)), None], "its configuration misspells `backup-store`"),
        ] {
            let found = findings(series);
            assert!(matches!(&found[..], [one] if one.ends_with(end)), "{series:?}: {found:?}");
        }
    }

    #[test]
    fn shared_stores_own_stores_and_unknown_ids_are_no_findings() {
        for series in [
            [None, None],
            [Some(("a", "1", 1)), Some(("a", "1", 0))],
            [Some(("a", "1", 1)), Some(("a", "2", 1))],
            [Some(("a", "", 1)), Some(("a", "1", 0))],
            [Some(("a", "1", 1)), Some(("a", "", 0))],
        ] {
            assert_eq!(findings(series), [""; 0], "{series:?}");
        }
    }
}
