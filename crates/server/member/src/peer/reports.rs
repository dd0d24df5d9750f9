//! Reports and handshakes of [`replication::roster`] in HTTP.
//!
//! ```text
//! GET /members                       the report: etcd's list of members, with further headers and `appliedIndex`
//! X-Etcd-Cluster-Id: cdf818194e3a8c32
//! X-Metastore-Active-Level: 1
//! X-Metastore-Highest-Level: 5
//! [{"id":10276657743932975437,"peerURLs":["http://a:2380"],"name":"a","clientURLs":["http://a:2379"],"appliedIndex":120}]
//!
//! POST …/stream/control              the handshake
//! X-Metastore-Highest-Level: 5
//! X-Metastore-Known-Index: 120
//! X-Metastore-Packed-History: yes
//! ```
//!
//! Members of etcd send none of the headers about levels and indexes.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use config::METASTORE_VERSION;
use futures_util::future::BoxFuture;
use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode};
use hyper::body::Incoming;
use prost::Message as _;
use replication::messages::ConsensusInput;
use replication::roster::{ClusterReport, Handshake};
use serde::{Deserialize, Serialize};
use start_plan::Sender;
use state::members::Member;
use state::recovery::Recoveries;
use state::repair::DirectoryId;
use state::{ClusterId, FormatLevel, LogIndex, MemberId, Term};

use super::Peers;
use super::headers::{
    ACTIVE_LEVEL, CERTIFICATE_CHANGES, CLUSTER, DATA_BYTES, DATA_VERSIONS, DIRECTORY, EPOCH_TERM,
    FROM, HIGHEST_LEVEL, KNOWN_INDEX, PACKED_HISTORY, VERSION,
};
use crate::capacity::DataSize;
use crate::peer::requests::read_body;

/// Bytes of a list of members: thousands of them.
pub(crate) const MEMBER_LIST_BYTES_MAX: usize = 1 << 20;

/// How long a member waits for the format levels of another one.
const REPORT_RESPONSE_MAX: Duration = Duration::from_secs(2);

/// The path of the report.
pub const MEMBERS_PATH: &str = "/members";

/// A member in etcd's JSON.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct MemberJson {
    id: u64,
    #[serde(rename = "peerURLs")]
    peer_urls: Vec<String>,
    #[serde(rename = "isLearner", skip_serializing_if = "std::ops::Not::not")]
    is_learner: bool,
    #[serde(skip_serializing_if = "String::is_empty")]
    name: String,
    #[serde(rename = "clientURLs", skip_serializing_if = "Vec::is_empty")]
    client_urls: Vec<String>,
    /// Members of etcd do not send it.
    #[serde(rename = "appliedIndex", skip_serializing_if = "is_zero")]
    applied: u64,
    #[serde(rename = "isStandby", skip_serializing_if = "std::ops::Not::not")]
    is_standby: bool,
    #[serde(rename = "isPlace", skip_serializing_if = "std::ops::Not::not")]
    is_place: bool,
    /// The encoded [`Recoveries`] in base64, which may be too long for a header. Only the first member has it.
    #[serde(skip_serializing_if = "String::is_empty")]
    recoveries: String,
    /// Its registered data directory.
    #[serde(skip_serializing_if = "is_zero")]
    directory: u64,
}

impl From<Member> for MemberJson {
    fn from(member: Member) -> MemberJson {
        let Member {
            id,
            peer_urls,
            is_learner,
            name,
            client_urls,
            applied,
            is_standby,
            is_place,
            ..
        } = member;
        MemberJson {
            id,
            peer_urls,
            is_learner,
            name,
            client_urls,
            applied,
            is_standby,
            is_place,
            recoveries: String::new(),
            directory: 0,
        }
    }
}

impl From<MemberJson> for Member {
    fn from(json: MemberJson) -> Member {
        let MemberJson {
            id,
            peer_urls,
            is_learner,
            name,
            client_urls,
            applied,
            is_standby,
            is_place,
            ..
        } = json;
        Member {
            id,
            peer_urls,
            is_learner,
            name,
            client_urls,
            applied,
            is_standby,
            is_place,
            ..Member::default()
        }
    }
}

#[allow(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// The response of some address.
#[derive(Debug)]
pub struct ReceivedReport {
    pub report: ClusterReport,
    /// Members of etcd do not say who they are.
    from: Option<MemberId>,
    /// Otherwise it runs etcd.
    pub is_metastore: bool,
    /// Zero if it does not say.
    pub(crate) data: DataSize,
}

/// The headers and the JSON with which `from` sends its report.
pub fn encode_report(from: MemberId, report: ClusterReport) -> (HeaderMap, String) {
    let headers = headers([
        (CLUSTER, format!("{:x}", report.cluster.0)),
        (FROM, format!("{:x}", from.0)),
        (VERSION, METASTORE_VERSION.to_owned()),
        (ACTIVE_LEVEL, report.active_level.to_string()),
        (HIGHEST_LEVEL, report.highest_level.to_string()),
    ]);
    let mut members: Vec<MemberJson> = report.members.into_iter().map(MemberJson::from).collect();
    for member in &mut members {
        member.directory = report.directories.get(&MemberId(member.id)).map_or(0, |id| id.0);
    }
    if let Some(first) = members.first_mut() {
        first.recoveries = STANDARD.encode(report.recoveries.encode_to_vec());
    }
    let json = serde_json::to_string(&members).expect("texts and numbers");
    (headers, json + "\n")
}

/// Reads the response to `GET /members`.
///
/// # Errors
/// It is no list of members.
pub fn read_report(response: Response<Incoming>) -> BoxFuture<'static, Result<ReceivedReport>> {
    Box::pin(async move {
        ensure!(response.status() == StatusCode::OK, "the status is {}", response.status());
        let (head, body) = response.into_parts();
        let cluster = ClusterId(id(&head.headers, CLUSTER).context("it names no cluster")?);
        let body = read_body(body, MEMBER_LIST_BYTES_MAX).await?;
        let members: Vec<MemberJson> =
            serde_json::from_slice(&body).context("read the list of members")?;
        let recoveries = STANDARD.decode(members.first().map_or("", |first| &first.recoveries))?;
        let recoveries =
            Arc::new(Recoveries::decode(&recoveries[..]).context("read the recoveries")?);
        let registered = members.iter().filter(|member| member.directory != DirectoryId::MISSING.0);
        let directories =
            registered.map(|it| (MemberId(it.id), DirectoryId(it.directory))).collect();
        let members = members.into_iter().map(Member::from);
        let level = |name| number(&head.headers, name).map_or(FormatLevel::FIRST, FormatLevel);
        let (active_level, highest_level) = (level(ACTIVE_LEVEL), level(HIGHEST_LEVEL));
        Ok(ReceivedReport {
            report: ClusterReport {
                cluster,
                members: members.collect(),
                active_level,
                highest_level,
                recoveries,
                directories,
            },
            from: id(&head.headers, FROM).map(MemberId),
            is_metastore: head.headers.contains_key(VERSION),
            data: DataSize {
                bytes: number(&head.headers, DATA_BYTES).unwrap_or(0),
                versions: number(&head.headers, DATA_VERSIONS).unwrap_or(0),
            },
        })
    })
}

impl ReceivedReport {
    /// The report, unless somebody else has responded at the address of this member.
    pub(super) fn of(self, cluster: ClusterId, member: MemberId) -> Option<ClusterReport> {
        let is_member = self.is_metastore && self.from.is_none_or(|from| from == member);
        Some(self.report).filter(|report| is_member && report.cluster == cluster)
    }
}

impl Peers {
    /// What this member tells the others.
    pub fn own_report(&self) -> ClusterReport {
        self.0.reader.inspect(|published| {
            self.0.roster.lock().report_at(published.applied, &published.tables)
        })
    }

    /// The response to `GET /members`.
    pub(crate) fn encode_own_report(&self) -> (HeaderMap, String) {
        let (mut all, json) = encode_report(self.0.member, self.own_report());
        let DataSize { bytes, versions } = DataSize::of(&*self.0.reader.engine_view());
        all.extend(headers([
            (DATA_BYTES, bytes.to_string()),
            (DATA_VERSIONS, versions.to_string()),
        ]));
        all.extend(self.identify());
        (all, json)
    }

    /// The headers by which a response names this member.
    pub(crate) fn identify(&self) -> HeaderMap {
        super::sender::identify(&Sender { name: self.0.name.clone(), member: self.0.member })
    }

    /// Tells the consensus what the report of another member means for this one.
    pub(super) fn take_report(&self, from: MemberId, report: &ClusterReport) {
        self.report(ConsensusInput::Recoveries { from, recoveries: report.recoveries.clone() });
        self.report(ConsensusInput::Connected {
            from,
            handshake: report.handshake(from, self.0.member),
        });
    }

    /// Takes the handshake with which a member has connected.
    pub(super) fn take_handshake(&self, from: MemberId, headers: &HeaderMap) {
        if let Some(count) = number(headers, CERTIFICATE_CHANGES)
            && let Some(link) = self.0.links.lock().get(&from)
        {
            link.set_certificate_changes(count);
        }

        self.report(ConsensusInput::Connected { from, handshake: read_handshake(headers) });
    }

    /// Asks another member for its report; `None` if it does not respond.
    pub fn report_of(&self, member: MemberId) -> BoxFuture<'_, Option<ClusterReport>> {
        Box::pin(async move { self.ask_for_report(member).await?.of(self.0.cluster, member) })
    }

    /// The same for the size of its data.
    pub(crate) async fn data_size_of(&self, member: MemberId) -> Option<DataSize> {
        Some(self.ask_for_report(member).await?.data)
    }

    async fn ask_for_report(&self, member: MemberId) -> Option<ReceivedReport> {
        let received = self.get(member, MEMBERS_PATH, REPORT_RESPONSE_MAX, read_report).await;
        received
            .inspect_err(|error| tracing::debug!(%member, "no report of another member: {error:#}"))
            .ok()
    }
}

pub(super) fn encode_handshake(handshake: Handshake, others: &[MemberId]) -> HeaderMap {
    let level = handshake.highest_level.map(|level| (HIGHEST_LEVEL, level.to_string()));
    let known = handshake.known.map(|index| (KNOWN_INDEX, index.0.to_string()));
    let epoch = Some(handshake.epoch_term.0)
        .filter(|term| *term != 0)
        .map(|term| (EPOCH_TERM, term.to_string()));
    let directory = handshake.directory.map(|id| (DIRECTORY, format!("{:x}", id.0)));

    // 0.4.0 keeps more memory free while it has not heard that each member sends this header.
    let others: Vec<String> = others.iter().map(|member| format!("{:x}", member.0)).collect();
    let packed = [(PACKED_HISTORY, others.join(","))];
    headers(level.into_iter().chain(known).chain(epoch).chain(directory).chain(packed))
}

pub(super) fn read_handshake(headers: &HeaderMap) -> Handshake {
    Handshake {
        highest_level: number(headers, HIGHEST_LEVEL).map(FormatLevel),
        known: number(headers, KNOWN_INDEX).map(LogIndex),
        epoch_term: Term(number(headers, EPOCH_TERM).unwrap_or(0)),
        directory: id(headers, DIRECTORY).map(DirectoryId),
    }
}

/// The id of a cluster or a member in a header.
pub(crate) fn id(headers: &HeaderMap, name: &str) -> Option<u64> {
    u64::from_str_radix(headers.get(name)?.to_str().ok()?, 16).ok()
}

fn number(headers: &HeaderMap, name: &str) -> Option<u64> {
    headers.get(name)?.to_str().ok()?.parse().ok()
}

fn headers(fields: impl IntoIterator<Item = (&'static str, String)>) -> HeaderMap {
    let field = |(name, value)| {
        (HeaderName::from_static(name), HeaderValue::try_from(value).expect("numbers"))
    };
    fields.into_iter().map(field).collect()
}

#[test]
fn a_handshake_names_the_other_members_as_the_previous_release_reads_them() {
    let handshake = read_handshake(&HeaderMap::new());
    let headers = encode_handshake(handshake, &[MemberId(2), MemberId(0xab)]);

    assert_eq!(headers[PACKED_HISTORY], "2,ab");
}
