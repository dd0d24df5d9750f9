//! Whether writes go on while members are stopped. Whatever says "safe" or "survives" asks
//! [`without`].
//!
//! ```text
//! m2 ── m1 ── m3      without m2 or m3, the other two are a quorum; without m1, they are not
//! ```
//!
//! Only healthy voters count, and only those that all reach each other. One voter that reaches a
//! quorum is not enough: it gets no vote from a member with a longer log, and that member may
//! reach no quorum. The answer reserves nothing, and a later fault can make it wrong.

#[cfg(test)]
mod tests;

use std::fmt;

use crate::members::{Cluster, Fault, Member, Role};

/// The voters that would commit writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remainder {
    pub voters_count: usize,
    /// The voters that commit together, whichever member leads.
    pub healthy_count: usize,
    /// The voters that are not stopped, and still do not count.
    pub faults: Vec<(String, Fault)>,
    /// The missing connections between the voters that go on running.
    pub broken_links: Vec<BrokenLink>,
    /// The voters without a fault whose release reports neither its connections nor its disk.
    pub unchecked: Vec<String>,
    /// For each stopped member that might not come back, a sentence that says why.
    pub no_return: Vec<String>,
}

/// One member gets no response from another one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokenLink {
    pub from: String,
    pub to: String,
}

/// What remains without the members that have these ids.
pub fn without(cluster: &Cluster, stopped: &[u64]) -> Remainder {
    let is_stopped = |member: &&Member| stopped.contains(&member.id);
    let voters = || cluster.members.iter().filter(|it| it.role == Role::Voter);
    let remaining = || voters().filter(|it| !is_stopped(it));
    let running: Vec<&Member> = remaining().filter(|it| it.is_running()).collect();
    let healthy: Vec<&Member> = remaining().filter(|it| it.fault.is_none()).collect();

    // A full voter still responds, so it keeps a leader in office that cannot commit.
    let quorum = voters().count() / 2 + 1;
    let supports = running.iter().filter_map(|leader| {
        let linked =
            |members: &[&Member]| members.iter().filter(|it| are_linked(leader, it)).count();
        (linked(&running) >= quorum && linked(&running) > linked(&healthy))
            .then(|| linked(&healthy))
    });

    let stopped_members = cluster.members.iter().filter(is_stopped);
    Remainder {
        voters_count: voters().count(),
        healthy_count: supports.fold(fully_linked_count(healthy.clone()), usize::min),
        faults: remaining().filter_map(|it| Some((it.label(), it.fault?))).collect(),
        broken_links: broken_links(&running),
        unchecked: healthy.iter().filter(|it| it.reached.is_none()).map(|it| it.label()).collect(),
        no_return: stopped_members.filter_map(why_no_return).collect(),
    }
}

/// The size of a group in which all reach each other. A larger one may exist, since the search for
/// the largest takes exponential time; that can only turn a yes into a no.
fn fully_linked_count(mut group: Vec<&Member>) -> usize {
    loop {
        let missing = |one: &Member| group.iter().filter(|other| !are_linked(one, other)).count();
        let worst = (0..group.len()).max_by_key(|index| missing(group[*index]));

        match worst.filter(|index| missing(group[*index]) > 0) {
            Some(index) => group.remove(index),
            None => return group.len(),
        };
    }
}

/// Each member sends on connections that it has opened, so raft needs both directions.
fn are_linked(one: &Member, other: &Member) -> bool {
    one.reaches(other) && other.reaches(one)
}

/// Names each pair once, and in the same words for any order of the members.
fn broken_links(members: &[&Member]) -> Vec<BrokenLink> {
    let mut members = members.to_vec();
    members.sort_by_key(|it| it.label());

    let mut links = Vec::new();
    for (index, one) in members.iter().enumerate() {
        for other in members[index + 1..].iter().filter(|other| !are_linked(one, other)) {
            let [from, to] = if one.reaches(other) { [other, one] } else { [one, other] };
            links.push(BrokenLink { from: from.label(), to: to.label() });
        }
    }

    links
}

fn why_no_return(member: &Member) -> Option<String> {
    let name = member.label();
    if member.fault == Some(Fault::Unreachable) {
        // A certificate that the others reject looks like this: only the old connections work.
        return Some(format!("{name} {}", Fault::Unreachable));
    }

    let flags = member.failed_tls_flags.join(", --");
    (!flags.is_empty()).then(|| {
        format!(
            "{name} has TLS files that do not load, or that the others would reject (--{flags})"
        )
    })
}

impl Remainder {
    /// Whether writes go on, and nothing is known to keep the stopped members from returning.
    pub fn is_safe(&self) -> bool {
        self.has_quorum() && self.no_return.is_empty()
    }

    pub fn quorum(&self) -> usize {
        self.voters_count / 2 + 1
    }

    pub fn has_quorum(&self) -> bool {
        self.spare_count().is_some()
    }

    /// How many more voters may fail, whichever they are. `None` without a quorum.
    pub fn spare_count(&self) -> Option<usize> {
        self.healthy_count.checked_sub(self.quorum())
    }

    /// Why voters do not count, and what is not known of those that do.
    pub fn reasons(&self) -> Vec<String> {
        let faults = self.faults.iter().map(|(name, fault)| format!("{name} {fault}"));
        let links = self.broken_links.iter().map(BrokenLink::to_string);
        let unchecked = (!self.unchecked.is_empty()).then(|| {
            let names = self.unchecked.join(", ");
            format!("an older release leaves the connections and the disk of {names} unchecked")
        });

        faults.chain(links).chain(unchecked).collect()
    }
}

impl fmt::Display for Remainder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (healthy, voters, quorum) = (self.healthy_count, self.voters_count, self.quorum());
        write!(f, "{healthy} of {voters} voters would be healthy, and the quorum is {quorum}")?;
        self.reasons().iter().try_for_each(|reason| write!(f, "; {reason}"))
    }
}

impl fmt::Display for BrokenLink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} does not reach {}", self.from, self.to)
    }
}
