//! What a swapped member has last heard at the peer URLs of the others.

use std::time::Duration;

use config::{Config, Url};
use member::peer::takeover::Neighbor;
use state::MemberId;
use state::members::Member;
use takeover_plan::{Seen, Status};
use tokio::time::Instant;

/// For so long, a member that does not respond may be between etcd and MetaStore.
pub(super) const RESTART_TIME: Duration = Duration::from_secs(2);
/// The same for a member that alone can confirm the newest data. Clients wait for so long if it is down.
const SLOW_RESTART_TIME: Duration = Duration::from_secs(15);

/// All peer URLs of the other members.
pub(super) struct Neighbors(pub(super) Vec<Address>);

/// One peer URL.
pub(super) struct Address {
    /// `None` if the URL is from the flags.
    pub(super) member: Option<MemberId>,
    pub(super) url: Url,
    /// `None` before the first result.
    pub(super) neighbor: Option<Neighbor>,
    /// The last response, or the first request.
    heard: Instant,
}

impl Address {
    fn new(member: Option<MemberId>, url: Url) -> Address {
        Address { member, url, neighbor: None, heard: Instant::now() }
    }

    pub(super) fn note(&mut self, neighbor: Neighbor) {
        if !matches!(neighbor, Neighbor::Silent(_)) {
            self.heard = Instant::now();
        }
        self.neighbor = Some(neighbor);
    }
}

impl Neighbors {
    pub(super) fn new(config: &Config, own: &Status) -> Neighbors {
        // A member that has just joined etcd may know no others yet.
        if !own.members.iter().any(|row| row.member_id() == own.member) {
            let urls = config.initial_cluster.urls_of_others();
            return Neighbors(urls.into_iter().map(|url| Address::new(None, url)).collect());
        }
        let others = own.members.iter().filter(|row| row.member_id() != own.member);
        let addresses = others
            .flat_map(|row| peer_urls(row).map(|url| Address::new(Some(row.member_id()), url)));
        Neighbors(addresses.collect())
    }

    pub(super) fn seen(&self) -> Seen {
        let mut seen = Seen::default();
        for address in &self.0 {
            match address.neighbor.clone() {
                Some(Neighbor::Swapped(status)) => seen.swapped.push(status),
                Some(Neighbor::Running(report)) => seen.running.push(report),
                Some(Neighbor::Etcd(report)) => seen.etcd.push(report),
                Some(Neighbor::Silent(_)) | None if address.heard.elapsed() > RESTART_TIME => {
                    let may_return = address.heard.elapsed() < SLOW_RESTART_TIME;
                    seen.away.extend(address.member.filter(|_| may_return));
                }
                Some(Neighbor::Starting | Neighbor::Silent(_)) | None => {
                    seen.starting.extend(address.member);
                }
            }
        }
        seen
    }

    /// A warning unless a majority responds. A certificate that only etcd accepts shows here, while etcd still has its quorum.
    pub(super) fn unreachable(&self, own: &Status) -> Option<String> {
        let errors = self.0.iter().filter_map(|Address { url, neighbor, .. }| match neighbor {
            Some(Neighbor::Silent(error)) => Some(format!("{url}: {error}")),
            None => Some(format!("{url}: no response yet")),
            Some(_) => None,
        });
        let errors: Vec<String> = errors.collect();
        let is_lacking = !own.is_majority(1 + self.0.len() - errors.len());
        is_lacking.then(|| format!(". This member reaches no majority ({})", errors.join("; ")))
    }
}

pub(super) fn peer_urls(row: &Member) -> impl Iterator<Item = Url> {
    row.peer_urls.iter().filter_map(|url| Url::parse(url).ok())
}
