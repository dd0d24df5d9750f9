//! Where a member is reached while its listed URLs do not work: between `member update` and its restart.
//!
//! ```text
//! reached     the URL at which it has last responded    for members that keep running
//! listed      its URLs in the membership
//! announced   those that it names when it connects      for members that restart, or have not applied the update
//! ```

use std::collections::BTreeSet;

use config::{Config, Url};

/// The URLs of another member.
pub(super) struct MemberUrls {
    pub(super) listed: Vec<Url>,
    pub(super) reached: Option<Url>,
}

impl MemberUrls {
    /// The URLs to try, the most promising first.
    pub(super) fn candidates(&self, announced: &[Url]) -> Vec<Url> {
        // An announcement cannot direct unencrypted data to another host.
        let is_allowed = |url: &&Url| {
            url.is_tls() || self.listed.iter().any(|it| !it.is_tls() || it.host() == url.host())
        };
        let announced = announced.iter().filter(is_allowed);
        let mut seen = BTreeSet::new();
        let all = self.reached.iter().chain(&self.listed).chain(announced);
        all.filter(|url| seen.insert(*url)).cloned().collect()
    }
}

/// The URLs that this member announces.
pub(super) struct OwnUrls {
    listed: Vec<Url>,
    /// From the flags of this process, while their address has not been listed. They are not announced: a copy of the data directory
    /// at another address must not receive the messages for the original.
    unconfirmed: Vec<Url>,
    confirmed: Vec<Url>,
}

impl OwnUrls {
    pub(super) fn new(config: &Config) -> OwnUrls {
        let cluster = &config.initial_cluster;
        let initial = cluster.initial_members.get(&cluster.name).into_iter().flatten();
        // Operators need not update the flags `--initial-*` when they turn on TLS.
        let has_tls = config.listen.peer.iter().any(Url::is_tls);
        let urls = cluster.advertised.iter().chain(initial).filter(|it| it.is_tls() || !has_tls);
        OwnUrls { listed: Vec::new(), unconfirmed: urls.cloned().collect(), confirmed: Vec::new() }
    }

    pub(super) fn set_listed(&mut self, listed: Vec<Url>) {
        let is_listed = |url: &mut Url| listed.iter().any(|it| it.address() == url.address());
        self.confirmed.extend(self.unconfirmed.extract_if(.., is_listed));
        self.listed = listed;
    }

    /// The URLs, separated by commas.
    pub(super) fn announcement(&self) -> String {
        let mut seen = BTreeSet::new();
        let urls = self.listed.iter().chain(&self.confirmed).map(Url::as_str);
        urls.filter(|url| seen.insert(*url)).collect::<Vec<_>>().join(",")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn urls(list: &str) -> Vec<Url> {
        list.split(',').map(|url| Url::parse(url).expect(url)).collect()
    }

    #[test]
    fn an_announced_url_without_tls_must_have_the_listed_host() {
        let member = MemberUrls { listed: urls("https://a:1"), reached: urls("http://z:1").pop() };
        let announced = urls("https://a:1,http://a:2,http://b:1,https://c:1");
        let expected = urls("http://z:1,https://a:1,http://a:2,https://c:1");
        assert_eq!(member.candidates(&announced), expected);
    }

    #[test]
    fn a_member_announces_the_url_in_its_flags_only_if_that_address_has_been_listed() {
        let flags = ["--initial-advertise-peer-urls=http://a:1"];
        let mut own = OwnUrls::new(&Config::from_flags(&flags).expect("good flags").config);
        for (listed, expected) in [
            ("http://a:2", "http://a:2"),
            ("https://a:1", "https://a:1,http://a:1"),
            ("http://a:1", "http://a:1"),
            ("http://b:1", "http://b:1,http://a:1"),
        ] {
            own.set_listed(urls(listed));
            assert_eq!(own.announcement(), expected);
        }
    }
}
