//! The initial members of a cluster, and the ids that are computed from them.
//!
//! ```text
//!   member id  = first 8 bytes of SHA-1( sorted peer URLs ‖ token )
//!   cluster id = first 8 bytes of SHA-1( member ids, ascending, 8 bytes each, big-endian )
//! ```
//!
//! Members with the same settings compute the same ids without communicating, and the ids are those
//! that etcd would compute.
//!
//! A data directory bootstraps a cluster once. Later starts ignore `--initial-*`, as in etcd. The checks are
//! therefore in [`InitialCluster::bootstrap`] and not where the configuration is read.

use std::collections::{BTreeMap, BTreeSet};

use conventions::sha1;
use state::members::Member;
use state::{ClusterId, MemberId};

use super::discovery::Discovery;
use super::same_address;
use crate::Config;
use crate::flags::urls::{Url, UrlError, join};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InitialState {
    /// Bootstrap a cluster.
    New,
    /// Join a cluster.
    Existing,
    /// Fill a place in a cluster, or bootstrap one if no member has data.
    Auto,
}

impl Config {
    /// Whether a process that is no member waits for a place. `--rejoin` and `--force-new-cluster` tell it what to do instead.
    pub fn waits_for_place(&self) -> bool {
        self.initial_cluster.state == InitialState::Auto
            && self.rejoin.is_empty()
            && !self.force_new_cluster
    }

    /// Whether a startup without data would bootstrap a cluster of one member.
    ///
    /// It resolves no names, and so misses a member that lists itself under another host name than
    /// the one that it advertises.
    pub fn bootstraps_alone(&self) -> bool {
        let listed = &self.initial_cluster;
        let may_bootstrap = listed.state != InitialState::Existing
            && listed.discovery.is_none()
            && self.rejoin.is_empty();
        let is_advertised = |own: &Vec<Url>| {
            listed.advertised.is_empty()
                || BTreeSet::from_iter(own) == BTreeSet::from_iter(&listed.advertised)
        };

        may_bootstrap
            && listed.initial_members.len() == 1
            && listed.own_urls().is_ok_and(is_advertised)
    }
}

/// The settings that only the first start uses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitialCluster {
    pub state: InitialState,
    /// Part of what ids are computed from.
    pub token: String,
    /// The name of this member.
    pub name: String,
    /// The peer URLs of this member.
    pub advertised: Vec<Url>,
    /// The peer URLs of all initial members, by name and sorted.
    pub initial_members: BTreeMap<String, Vec<Url>>,
    /// Why `--initial-cluster` cannot be parsed. Then `initial_members` is empty.
    pub malformed: Option<UrlError>,
    /// Where the initial members are found. Until then, `initial_members` contains only this member.
    pub discovery: Option<Discovery>,
}

/// The identity of a member that bootstraps its cluster, and all initial members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bootstrap {
    pub member_id: MemberId,
    pub cluster_id: ClusterId,
    /// In order of their ids. Their names and client URLs are empty: each member publishes its own.
    pub members: Vec<Member>,
}

/// Why a member cannot bootstrap its cluster. The messages are etcd's.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BootstrapError {
    #[error("error setting up initial cluster: {0}")]
    Malformed(UrlError),
    #[error("couldn't find local name {0:?} in the initial cluster configuration")]
    NoSuchName(String),
    /// `--initial-cluster` lists a URL of this member that it does not advertise.
    #[error(
        "--initial-cluster has {entry} but missing from --initial-advertise-peer-urls={advertised}"
    )]
    NotAdvertised { entry: String, advertised: String },
    /// This member advertises a URL that `--initial-cluster` does not list.
    #[error(
        "--initial-advertise-peer-urls has {url} but missing from --initial-cluster={initial_members}"
    )]
    NotListed { url: String, initial_members: String },
    /// Two members have a URL in common.
    #[error("initial cluster {0} has duplicate url")]
    DuplicateUrl(String),
    /// See [`MemberId::in_requests`]. It happens to one of 20,000 clusters with three members.
    #[error(
        "{0} and {1} have too similar ids: choose another --initial-cluster-token for all members"
    )]
    SimilarIds(MemberId, MemberId),
}

impl InitialCluster {
    /// Parses `a=http://…,a=http://…,b=http://…`: a member with several URLs has several entries.
    pub fn parse_initial_cluster(text: &str) -> Result<BTreeMap<String, Vec<Url>>, UrlError> {
        let mut initial_members: BTreeMap<String, Vec<Url>> = BTreeMap::new();
        for entry in text.split(',').map(str::trim).filter(|entry| !entry.is_empty()) {
            let (name, url) = entry.split_once('=').unwrap_or((entry, ""));
            initial_members.entry(name.to_owned()).or_default().push(Url::parse(url)?);
        }
        for urls in initial_members.values_mut() {
            urls.sort();
            urls.dedup();
        }
        Ok(initial_members)
    }

    /// The identity of a member that bootstraps the cluster with the others in `--initial-cluster`.
    ///
    /// If that flag names a host of this member otherwise than `--initial-advertise-peer-urls`, this blocks until the names are
    /// resolved.
    pub fn bootstrap(&self) -> Result<Bootstrap, BootstrapError> {
        let own_urls = self.own_urls()?;
        self.check_advertised(own_urls)?;
        self.check_duplicates()?;
        let member = |urls: &Vec<Url>| Member {
            id: member_id(urls, &self.token).0,
            peer_urls: urls.iter().map(|url| url.as_str().to_owned()).collect(),
            ..Member::default()
        };
        let mut members: Vec<Member> = self.initial_members.values().map(member).collect();
        members.sort_by_key(|member| member.id);
        let ids: Vec<MemberId> = members.iter().map(Member::member_id).collect();
        let mut seen = BTreeMap::new();
        for id in &ids {
            if let Some(other) = seen.insert(id.in_requests(), *id) {
                return Err(BootstrapError::SimilarIds(other, *id));
            }
        }
        Ok(Bootstrap {
            member_id: member_id(own_urls, &self.token),
            cluster_id: cluster_id(&ids),
            members,
        })
    }

    /// Checks the settings of a member that joins a cluster. The others know its URLs already.
    pub fn check_joining(&self) -> Result<(), BootstrapError> {
        self.own_urls()?;
        self.check_duplicates()
    }

    /// The peer URLs of all members but this one.
    pub fn urls_of_others(&self) -> Vec<Url> {
        let others = self.initial_members.iter().filter(|(name, _)| **name != self.name);
        others.flat_map(|(_, urls)| urls.iter().cloned()).collect()
    }

    fn check_duplicates(&self) -> Result<(), BootstrapError> {
        let mut seen = BTreeSet::new();
        if self.initial_members.values().flatten().all(|url| seen.insert(url.as_str())) {
            return Ok(());
        }
        Err(BootstrapError::DuplicateUrl(self.listing()))
    }

    /// The URLs that `--initial-cluster` lists for this member.
    fn own_urls(&self) -> Result<&Vec<Url>, BootstrapError> {
        if let Some(error) = &self.malformed {
            return Err(BootstrapError::Malformed(error.clone()));
        }
        self.initial_members
            .get(&self.name)
            .ok_or_else(|| BootstrapError::NoSuchName(self.name.clone()))
    }

    /// The URLs that are listed for this member must be those that it advertises.
    fn check_advertised(&self, listed: &[Url]) -> Result<(), BootstrapError> {
        let resolve = same_address::system_resolver();
        let contains = |urls: &[Url], url: &Url| same_address::contains(urls, url, &resolve);
        if self.advertised.is_empty() {
            return Ok(());
        }
        if let Some(url) = listed.iter().find(|url| !contains(&self.advertised, url)) {
            return Err(BootstrapError::NotAdvertised {
                entry: format!("{}={url}", self.name),
                advertised: join(&self.advertised),
            });
        }
        if let Some(url) = self.advertised.iter().find(|url| !contains(listed, url)) {
            return Err(BootstrapError::NotListed {
                url: url.to_string(),
                initial_members: self.listing(),
            });
        }
        Ok(())
    }

    /// The initial members as in `--initial-cluster`.
    pub fn listing(&self) -> String {
        let entries = self
            .initial_members
            .iter()
            .flat_map(|(name, urls)| urls.iter().map(move |url| format!("{name}={url}")));
        entries.collect::<Vec<_>>().join(",")
    }
}

/// The id of an initial member. The order of `peer_urls` does not matter.
pub fn member_id(peer_urls: &[Url], token: &str) -> MemberId {
    let mut sorted: Vec<&str> = peer_urls.iter().map(Url::as_str).collect();
    sorted.sort_unstable();
    MemberId(first_eight(&sha1(sorted.into_iter().chain([token]))))
}

/// The id of the cluster that these members found.
pub fn cluster_id(initial_members: &[MemberId]) -> ClusterId {
    let mut sorted: Vec<u64> = initial_members.iter().map(|member| member.0).collect();
    sorted.sort_unstable();
    ClusterId(first_eight(&sha1(sorted.into_iter().map(u64::to_be_bytes))))
}

fn first_eight(digest: &[u8]) -> u64 {
    u64::from_be_bytes(digest[..8].try_into().expect("SHA-1 gives 20 bytes"))
}

#[cfg(test)]
mod tests {
    use super::{BootstrapError, InitialCluster, InitialState, Url, cluster_id, member_id};
    use crate::Config;

    fn cluster(name: &str, initial_members: &str, advertised: &str, token: &str) -> InitialCluster {
        InitialCluster {
            state: InitialState::New,
            token: token.to_owned(),
            name: name.to_owned(),
            advertised: Url::parse_list(advertised).expect("advertised URLs"),
            initial_members: InitialCluster::parse_initial_cluster(initial_members)
                .expect("valid URLs"),
            malformed: None,
            discovery: None,
        }
    }

    /// Recorded from the log of etcd 3.7.3 started with these settings.
    #[test]
    fn the_ids_are_those_of_etcd() {
        for (initial_members, token, member, cluster_id) in [
            (
                "m=http://localhost:2380",
                "etcd-cluster",
                0x8e9e_05c5_2164_694d,
                0xcdf8_1819_4e3a_8c32,
            ),
            (
                "m=http://127.0.0.1:41380",
                "etcd-cluster",
                0xec13_14ea_5283_8568,
                0xdfd3_96ec_7b4c_7b9e,
            ),
            (
                "m=http://127.0.0.1:41380,m=http://127.0.0.1:41370",
                "tkn",
                0x8dcc_0b9b_5d77_1123,
                0x60b9_b196_f9cb_00f7_u64,
            ),
        ] {
            let bootstrap =
                cluster("m", initial_members, "", token).bootstrap().expect(initial_members);
            assert_eq!(bootstrap.member_id.0, member, "{initial_members}");
            assert_eq!(bootstrap.cluster_id.0, cluster_id, "{initial_members}");
        }
    }

    #[test]
    fn members_whose_requests_would_have_the_same_ids_are_refused() {
        let urls: Vec<String> =
            (0..20).map(|number| format!("m{number}=http://127.0.0.1:{}", 3000 + number)).collect();
        let refused = (0..20_000).find_map(|token: u32| {
            let cluster = cluster("m0", &urls.join(","), "", &token.to_string());
            cluster.bootstrap().err()
        });
        let Some(BootstrapError::SimilarIds(one, other)) = refused else {
            panic!("one token of 350 gives such ids: {refused:?}")
        };
        assert_ne!(one, other);
        assert_eq!(one.0 & 0xffff, other.0 & 0xffff);
    }

    /// The three members of etcd's `Procfile`, whose ids its documentation shows.
    #[test]
    fn all_members_compute_the_same_cluster() {
        let initial_members = "infra1=http://127.0.0.1:12380,infra2=http://127.0.0.1:22380,\
                        infra3=http://127.0.0.1:32380";
        let ids = [0x8211_f1d0_f64f_3269, 0x91bc_3c39_8fb3_c146, 0xfd42_2379_fda5_0e48_u64];
        for (number, id) in (1..).zip(ids) {
            let (name, url) = (format!("infra{number}"), format!("http://127.0.0.1:{number}2380"));
            let bootstrap = cluster(&name, initial_members, &url, "etcd-cluster-1").bootstrap();
            let bootstrap = bootstrap.expect("the URLs match");
            assert_eq!(bootstrap.member_id.0, id);
            assert_eq!(bootstrap.cluster_id.0, 0xef37_ad9d_c622_a7c4);
            let members = bootstrap.members.iter().map(|member| member.id);
            assert_eq!(members.collect::<Vec<_>>(), ids);
        }
    }

    #[test]
    fn the_order_of_urls_and_members_does_not_matter() {
        let urls = ["http://b:1", "http://a:1"].map(|url| Url::parse(url).expect(url));
        let reversed = [urls[1].clone(), urls[0].clone()];
        assert_eq!(member_id(&urls, "t"), member_id(&reversed, "t"));
        let (one, two) = (member_id(&urls, "t"), member_id(&urls, "u"));
        assert_ne!(one, two, "the token is part of the id");
        assert_eq!(cluster_id(&[one, two]), cluster_id(&[two, one]));
    }

    #[test]
    fn the_urls_of_a_member_must_be_those_in_the_initial_cluster() {
        let one = "http://127.0.0.1:1";
        for (initial_members, advertised, message) in [
            (
                "b=http://127.0.0.1:1",
                one,
                "couldn't find local name \"a\" in the initial cluster configuration",
            ),
            ("", one, "couldn't find local name \"a\" in the initial cluster configuration"),
            (
                "a=http://127.0.0.1:2",
                one,
                "--initial-cluster has a=http://127.0.0.1:2 but missing from --initial-advertise-peer-urls=http://127.0.0.1:1",
            ),
            (
                "a=http://127.0.0.1:1",
                "http://127.0.0.1:1,http://127.0.0.1:2",
                "--initial-advertise-peer-urls has http://127.0.0.1:2 but missing from --initial-cluster=a=http://127.0.0.1:1",
            ),
            (
                "a=http://127.0.0.1:1,b=http://127.0.0.1:1",
                one,
                "initial cluster a=http://127.0.0.1:1,b=http://127.0.0.1:1 has duplicate url",
            ),
        ] {
            let error = cluster("a", initial_members, advertised, "t")
                .bootstrap()
                .expect_err(initial_members);
            assert_eq!(error.to_string(), message);
        }
        cluster("a", "a=http://127.0.0.1:1", "http://localhost:1", "t")
            .bootstrap()
            .expect("one host");
        let long = cluster("a", "a=http://[0:0::1]:1", "http://[::1]:1", "t").bootstrap();
        assert_eq!(long.expect("one address").members[0].peer_urls, ["http://[0:0::1]:1"]);
    }

    #[test]
    fn a_member_bootstraps_alone_only_if_it_lists_just_itself_and_may_bootstrap() {
        let own = "--initial-cluster=a=http://10.0.0.1:2380";
        for (flags, expected) in [
            (&[][..], true),
            (&[own], true),
            (&[own, "--initial-cluster-state=auto"], true),
            (&[own, "--initial-cluster-state=existing"], false),
            (&[own, "--rejoin=http://10.0.0.2:2380"], false),
            (&["--initial-cluster=a=http://10.0.0.1:2380,b=http://10.0.0.2:2380"], false),
            (&["--discovery-srv=example.test"], false),
            // A startup without data fails with these lists.
            (&["--initial-cluster=b=http://10.0.0.1:2380"], false),
            (&["--initial-cluster=a=http://10.0.0.9:2380"], false),
        ] {
            let identity = ["--name=a", "--initial-advertise-peer-urls=http://10.0.0.1:2380"];
            let loaded = Config::from_flags(&[&identity, flags].concat()).expect("valid flags");

            assert_eq!(loaded.config.bootstraps_alone(), expected, "{flags:?}");
        }
    }
}
