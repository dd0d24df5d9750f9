//! Which members run, and whether they have a quorum.

use std::collections::BTreeSet;

use metastore_proto::metastore::v1::region_member::Role;
use metastore_proto::metastore::v1::{MemberProgress, RegionMember};

use super::{Found, Kind, Report, Survey, enumerate};

/// A member lags if it is behind by both. Under load, the entries alone differ all the time.
const LAG_ENTRIES: u64 = 1000;
const LAG_MS: u64 = 1000;

const START_IT: &str = "Start it, or repair the network to it: docs/repair.md";
const START_IT_IN_SWAP: &str = "Start it. During a swap from etcd, keep its data directory, do not \
    add or remove members, and finish the swap: docs/migration.md#swap-the-binary";
const SWAP_NEXT: &str = "Swap the next member once `/readyz?exclude=takeover` of this one says ok. \
    Do not add or remove members meanwhile, unless an objection says so: \
    docs/migration.md#what-happens";
const START_MISSING: &str = "Start the missing members. If they run, they may have a quorum of \
    their own: ask them, and repair the network. Keep all data directories: \
    docs/repair.md#lost-quorum";
const CHECK_PEERS: &str = "Check the network between the peer URLs, the peer certificates, the \
    disks and the releases. The logs of the members say what fails: docs/repair.md#lost-quorum";
const CHECK_ENDPOINT: &str = "Check the address, which needs `https://` for a member with TLS, the \
    certificates, and whether the member runs.";

pub(super) struct Members<'a> {
    survey: &'a Survey,
    pub(super) all: Vec<Member<'a>>,
}

/// All that the survey knows about one member.
pub(super) struct Member<'a> {
    pub(super) id: u64,
    pub(super) name: String,
    /// Without a login, the metrics tell only the ids.
    listed: Option<&'a RegionMember>,
    /// Set if it was asked.
    pub(super) report: Option<&'a Report>,
    /// What it has told another member.
    pub(super) progress: Option<&'a MemberProgress>,
    /// Whether neither we nor any member reach it.
    is_silent: bool,
    /// Whether another cluster responds at its peer URL.
    pub(super) is_in_other_cluster: bool,
}

impl<'a> Members<'a> {
    pub(super) fn of(survey: &'a Survey) -> Members<'a> {
        let known = |it: &'a Report| it.ids("etcd_network_known_peers", "Remote");
        let ids: BTreeSet<u64> = match survey.cluster() {
            Some(cluster) => cluster.members.iter().map(|it| it.id).collect(),
            None => survey.endpoints.iter().flat_map(known).collect(),
        };

        let mut all: Vec<_> = ids.into_iter().map(|id| Member::of(survey, id)).collect();
        all.sort_by(|a, b| a.name.cmp(&b.name));
        Members { survey, all }
    }

    pub(super) fn name(&self, id: u64) -> String {
        Member::of(self.survey, id).name
    }

    pub(super) fn find(&self, found: &mut Found) {
        let lacks_quorum = self.lacks_quorum();
        if lacks_quorum {
            self.find_lost_quorum(found);
        }

        self.survey.reports().for_each(|report| self.find_waits(report, found));
        self.survey.endpoints.iter().for_each(|report| self.find_failure(report, found));

        for member in self.all.iter().filter(|it| !it.is_in_other_cluster) {
            if member.is_silent {
                self.find_absence(member, found);
            } else if member.is_waiting() {
                member.find_wait(found);
            } else if !lacks_quorum && member.is_cut_off() {
                let what = format!("{} runs, but has no contact with the leader", member.name);
                found.add(Kind::CutOff, what, CHECK_PEERS);
            } else {
                self.find_lag(member, found);
            }
        }

        // A warning about a member's wait is left out, because that is a finding already.
        let warnings = self.survey.cluster().into_iter().flat_map(|it| &it.warnings);
        let waits = || self.all.iter().filter_map(Member::wait);
        for warning in warnings.filter(|it| !waits().any(|wait| it.contains(wait))) {
            found.add(Kind::Note, warning, "docs/operations/regions.md");
        }
    }

    /// Only a read proves a quorum: a member names its leader for a moment after losing it.
    fn has_confirmed_read(&self) -> bool {
        self.survey.endpoints.iter().any(|it| it.read.is_some())
    }

    fn lacks_quorum(&self) -> bool {
        let serving = self.survey.reports().filter(|it| !it.is_waiting());
        let answers: Vec<bool> = serving.filter_map(Report::has_leader).collect();
        let has_leader =
            answers.contains(&true) || self.all.iter().any(|it| it.is_alive().is_some());

        let is_lost = !has_leader || self.survey.cluster().is_some() && self.lacks_voters();
        is_lost && !answers.is_empty() && !self.has_confirmed_read()
    }

    fn voters(&self) -> impl Iterator<Item = &Member<'a>> {
        self.all.iter().filter(|member| member.listed.is_none_or(|it| it.role() == Role::Voter))
    }

    fn lacks_voters(&self) -> bool {
        let running = self.voters().filter(|it| !it.is_silent && !it.is_in_other_cluster);
        let serving = running.filter(|it| !it.is_waiting());
        serving.count() <= self.voters().count() / 2
    }

    fn find_lost_quorum(&self, found: &mut Found) {
        let names = |is_wanted: fn(&Member<'a>) -> bool| -> Vec<&str> {
            self.voters().filter(|it| is_wanted(it)).map(|it| it.name.as_str()).collect()
        };

        let (why, advice) = match names(|it| it.is_silent).as_slice() {
            _ if self.all.is_empty() => ("there is no leader".to_owned(), START_MISSING),
            [one] => (format!("{one} does not answer"), START_MISSING),
            several @ [_, ..] => (format!("{} do not answer", enumerate(several)), START_MISSING),
            [] if self.lacks_voters() && !names(|it| it.is_in_other_cluster).is_empty() => {
                let what = "No quorum: too few members have the same cluster ID";
                return found.add(Kind::OtherCluster, what, "docs/operations/explain.md");
            }
            [] if self.lacks_voters() => {
                let advice = "Keep all data directories: docs/repair.md#what-waits-for-you";
                (format!("the cluster waits for {}", names(Member::is_waiting).join(", ")), advice)
            }
            [] => ("the members run, but have elected no leader".to_owned(), CHECK_PEERS),
        };

        found.add(Kind::NoQuorum, format_args!("No quorum: {why}"), advice);
    }

    fn find_waits(&self, report: &Report, found: &mut Found) {
        if let Some(wait) = &report.takeover {
            let name = self.member_of(report).map_or(&report.name, |it| &it.name);
            let what = format!("{name} is in a swap from etcd: {wait}");
            return found.add(Kind::Swap, what, SWAP_NEXT);
        }

        for repair in &report.repairs {
            let kind = if repair.is_problem { Kind::Repair } else { Kind::Note };
            found.add(kind, &repair.what, &repair.advice);
        }
    }

    fn member_of(&self, report: &Report) -> Option<&Member<'a>> {
        self.all.iter().find(|it| it.report.is_some_and(|own| own.name == report.name))
    }

    /// Why an endpoint has not told its status, or has not read.
    fn find_failure(&self, report: &Report, found: &mut Found) {
        let Some(failure) = report.failure.as_ref().filter(|_| !report.is_waiting()) else {
            return;
        };

        let slow = "docs/operations/slow-disk.md";
        let only_lacks_login =
            report.has_answered() && failure.error.contains("user name is empty");
        let (kind, what, advice) = match self.member_of(report) {
            // A learner accepts no login.
            _ if failure.error.ends_with("for learner") => return,
            _ if only_lacks_login => (Kind::NoLogin, "tells only a part without a login", ""),
            _ if failure.is_refusal => (Kind::Other, "refuses to answer", "Its log says more."),
            _ if report.has_answered() => (Kind::Timeouts, "cannot read", slow),
            Some(member) if member.is_silent && failure.advice.is_none() => return,
            _ => (Kind::Unreachable, "does not answer", CHECK_ENDPOINT),
        };

        let what = format!("{} {what}: {}", report.name, failure.error);
        found.add(kind, what, failure.advice.unwrap_or(advice));
    }

    fn find_absence(&self, member: &Member<'_>, found: &mut Found) {
        let was_only_added = member.listed.is_some_and(|it| it.name.is_empty());
        let why = match member.report.and_then(|it| it.failure.as_ref()) {
            Some(failure) => &format!(": {}", failure.error),
            // A member of an older release does not say who has rejected its connection.
            None if found.has(Kind::OtherCluster) => "",
            None if was_only_added => ": it was added, and has never started",
            None if member.is_expected() => ": it has never started, or is not swapped yet",
            None => "",
        };

        let may_be_swapping = self.all.iter().any(Member::is_expected)
            || self.survey.reports().any(|it| it.takeover.is_some());
        let advice = if may_be_swapping {
            START_IT_IN_SWAP
        } else if was_only_added && self.has_confirmed_read() {
            // The list is current, so the member has never served, and the others do not need it.
            "Start it, or run `member remove`: docs/operations/resize.md#add-a-member"
        } else {
            START_IT
        };

        found.add(Kind::Missing, format_args!("{} does not answer{why}", member.name), advice);
    }

    fn find_lag(&self, member: &Member<'_>, found: &mut Found) {
        if member.progress.and_then(|it| it.lag_ms).is_some_and(|lag_ms| lag_ms <= LAG_MS) {
            return;
        }

        let name = &member.name;
        let newest = self.all.iter().filter_map(Member::last_index).max().unwrap_or(0);
        let behind = member.last_index().map_or(0, |own| newest - own);
        if behind > LAG_ENTRIES {
            let what = format!("{name} is {behind} log entries behind the others");
            let advice = "Look at its disk and its network: docs/operations/slow-disk.md";
            found.add(Kind::Lag, what, advice);
        }

        let waiting = member.report.and_then(|it| it.committed()?.checked_sub(it.applied()?));
        if let Some(waiting) = waiting.filter(|it| *it > LAG_ENTRIES) {
            let what = format!("{name} has {waiting} log entries that it has not applied yet");
            found.add(Kind::Lag, what, "It needs more processor time, or fewer writes.");
        }
    }
}

impl<'a> Member<'a> {
    fn of(survey: &'a Survey, id: u64) -> Member<'a> {
        let listed = survey.cluster().and_then(|it| it.members.iter().find(|it| it.id == id));
        let is_own = |it: &&Report| it.is_of(id, listed.map_or(&[], |it| &it.client_urls));
        let report = survey.reports().filter(is_own).min_by_key(|it| !it.has_answered());

        let lists = || survey.endpoints.iter().flat_map(|it| &it.cluster.members);
        let progress = lists().filter(|it| it.id == id).find_map(|it| it.progress.as_ref());

        // The connection to a frozen member stays open, so it counts only if nobody has asked it.
        let is_connected =
            |it: &Report| it.ids("etcd_network_active_peers", "Remote").any(|it| it == id);
        let is_reached = match lists().any(|it| it.progress.is_some()) {
            true => progress.is_some() || listed.is_some_and(|it| it.is_alive == Some(true)),
            false => survey.endpoints.iter().any(is_connected),
        };

        // A wrong address on one machine must not be blamed on a member that serves this cluster.
        let is_in_cluster = progress.is_some()
            || listed.is_some_and(|it| it.is_alive == Some(true))
            || report.and_then(Report::cluster_id).is_some();
        let is_in_other_cluster =
            !is_in_cluster && survey.reports().any(|it| it.finds_other_cluster_at(id));
        let is_silent =
            !is_reached && !is_in_other_cluster && !report.is_some_and(Report::has_answered);

        let name = listed.map(|it| it.name.clone()).filter(|name| !name.is_empty());
        let name = name.unwrap_or_else(|| format!("{id:x}"));
        let name = match (survey.endpoints.iter().find(is_own), listed) {
            (Some(endpoint), _) => endpoint.name.clone(),
            (None, Some(it)) if survey.shows_urls && !it.peer_urls.is_empty() => {
                format!("{name} ({})", it.peer_urls.join(","))
            }
            (None, _) => name,
        };

        Member { id, name, listed, report, progress, is_silent, is_in_other_cluster }
    }

    /// Whether it responds to the leader; `None` if no leader has said so.
    fn is_alive(&self) -> Option<bool> {
        self.listed?.is_alive
    }

    fn is_cut_off(&self) -> bool {
        self.is_alive() == Some(false) || self.report.and_then(Report::has_leader) == Some(false)
    }

    /// Whether the cluster has begun without it, by a bootstrap or by a takeover from etcd.
    fn is_expected(&self) -> bool {
        self.listed.is_some_and(|it| !it.name.is_empty() && it.client_urls.is_empty())
    }

    fn is_waiting(&self) -> bool {
        self.wait().is_some() || self.report.is_some_and(Report::is_waiting)
    }

    fn wait(&self) -> Option<&'a str> {
        self.progress.map(|it| it.repair_wait.as_str()).filter(|wait| !wait.is_empty())
    }

    /// Reports what the member waits for, unless its own report says so with the remedy.
    fn find_wait(&self, found: &mut Found) {
        if let Some(wait) = self.wait().filter(|_| !self.report.is_some_and(Report::is_waiting)) {
            found.add(Kind::Repair, format_args!("{} {wait}", self.name), "docs/repair.md");
        }
    }

    fn last_index(&self) -> Option<u64> {
        self.progress.map(|it| it.last_index).or_else(|| self.report?.committed())
    }
}
