//! The one way in which a process asks the others about its place: it carries out an [`Ask`], and returns the [`Round`].
//!
//! It knows how long each purpose may take, and reads the responses. `place_request` is the other side.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result};
use config::{Config, InitialCluster, Url};
use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use http::{Request, StatusCode};
use hyper::body::Incoming;
use peer_dial::Dialer;
use prost::Message as _;
use replication::places::{MemberResponse, Question, Response};
use replication::recovery::Position;
use replication::wal::LogEnd;
use start_plan::{Ask, Founder, Purpose, Round, Sender};
use state::{ClusterId, FormatLevel, MemberId};
use tokio::time::timeout;

use super::{listing, names, rejoin_request};
use crate::capacity::DataSize;
use crate::peer::headers::{APPLICATION, CLUSTER, ENTRY, POSITION, QUORUM, REMOVAL, RUN};
use crate::peer::requests::send_once;
use crate::peer::sender::{from_header, own_run, sender_of, to_header};
use crate::peer::{MEMBERS_PATH, PATH, get_once, read_report, reports};

/// How long a founder waits for the others, which may not run yet; etcd's number. A member that joins waits as long for further
/// responses after the first, because one member alone may lag behind.
const SHORT_PATIENCE: Duration = Duration::from_secs(1);

/// Asks for one process.
pub struct Asker<'a> {
    config: &'a Config,
    dialer: &'a Dialer,
    /// What it compares the reports with; `None` if its member is known.
    pub(crate) seeker: Option<Seeker<'a>>,
    /// Set if a recovery waits for the result.
    pub(crate) is_urgent: bool,
}

/// A process that must find its member in the reports.
#[derive(Clone, Copy)]
pub(crate) struct Seeker<'a> {
    pub(crate) listed: &'a InitialCluster,
    pub(crate) own_urls: &'a [Url],
    pub(crate) resolves_names: bool,
    /// The reports must have the members of `listed`.
    pub(crate) joins: bool,
    /// Set if it would bootstrap a cluster that may replace another one.
    pub(crate) founder: Option<Founder>,
}

struct Received {
    response: Response,
    sender: Option<Sender>,
    data: DataSize,
}

impl<'a> Asker<'a> {
    pub fn new(config: &'a Config, dialer: &'a Dialer) -> Asker<'a> {
        Asker { config, dialer, seeker: None, is_urgent: false }
    }

    /// Asks all URLs at the same time, and waits for all.
    pub fn ask<'b>(&'b self, ask: &'b Ask) -> BoxFuture<'b, Round> {
        Box::pin(async move { self.ask_until(ask, |_| false).await.0 })
    }

    /// The same, but it returns early if `is_enough`. Also returns the largest data that a member has named.
    pub(crate) async fn ask_until(
        &self,
        ask: &Ask,
        is_enough: impl Fn(&Round) -> bool,
    ) -> (Round, DataSize) {
        let mut received = BTreeMap::new();
        let mut requests: FuturesUnordered<_> =
            ask.urls.iter().map(async |url| (url, self.ask_one(ask, url).await)).collect();
        if ask.purpose == Purpose::Standby {
            // Two members would add two standbys.
            for url in &ask.urls {
                let response = received.entry(url).or_insert(self.ask_one(ask, url).await);
                if matches!(response.response, Response::Member(_)) {
                    break;
                }
            }
            requests.clear();
        }
        let mut is_new = false;
        while !requests.is_empty() {
            let pause = if ask.purpose == Purpose::Join { SHORT_PATIENCE } else { Duration::ZERO };
            match timeout(if is_new { pause } else { self.patience(ask.purpose) }, requests.next())
                .await
            {
                Ok(next) => {
                    is_new |= next
                        .as_ref()
                        .is_some_and(|(_, it)| matches!(it.response, Response::Member(_)));
                    received.extend(next);
                }
                Err(_)
                    if std::mem::take(&mut is_new)
                        && is_enough(&self.round(ask, &received).await) =>
                {
                    break;
                }
                Err(_) => {}
            }
        }
        let data = received.values().map(|it| it.data).max_by_key(|it| it.bytes);
        (self.round(ask, &received).await, data.unwrap_or_default())
    }

    fn patience(&self, purpose: Purpose) -> Duration {
        let (timeouts, election) = (&self.config.timeouts, self.config.raft.election);
        match purpose {
            _ if self.is_urgent => SHORT_PATIENCE.max(election),
            Purpose::Bootstrap => SHORT_PATIENCE,
            Purpose::Join | Purpose::Standby => timeouts.join,
            Purpose::Restart => election / 2,
            Purpose::Dispute => election,
            Purpose::Epoch => SHORT_PATIENCE.max(2 * election),
            // The connection and the read barrier may each take an election timeout.
            Purpose::Place => timeouts.peer_dial + 2 * election,
        }
    }

    async fn ask_one(&self, ask: &Ask, url: &str) -> Received {
        let received = timeout(self.patience(ask.purpose), self.exchange(ask, url)).await;
        let late = if ask.purpose == Purpose::Standby {
            "no response within --join-timeout"
        } else {
            "no response in time"
        };
        received.context(late).flatten().unwrap_or_else(|error| {
            let error = format!("{error:#}");
            // The others are repeated.
            if !matches!(ask.purpose, Purpose::Place | Purpose::Dispute) {
                tracing::info!(address = %url, error, "failed to get cluster response");
            }
            Received { response: Response::Silent(error), sender: None, data: DataSize::default() }
        })
    }

    async fn exchange(&self, ask: &Ask, url: &str) -> Result<Received> {
        let url = Url::parse(url)?;
        if ask.purpose == Purpose::Standby {
            let response =
                rejoin_request::send(self.dialer, &url, &self.config.initial_cluster.advertised)
                    .await?;
            return read(response)
                .await
                .context("it is no peer URL of a member that knows --rejoin");
        }
        if ask.purpose == Purpose::Place {
            let Question { member: MemberId(member), committed: LogEnd { index, term_id } } =
                ask.question;
            let mut request = Request::get(format!("{PATH}/place/{member}/{index}/{term_id}"))
                .header(RUN, own_run());
            if let Some(application) = ask.application {
                request = request.header(APPLICATION, to_header(&application.encode_to_vec()));
            }
            let response = send_once(self.dialer, &url, request).await?;
            // etcd has only its report.
            if response.status() != StatusCode::NOT_FOUND {
                return read(response).await;
            }
        }
        read(get_once(self.dialer, &url, MEMBERS_PATH).await?).await
    }

    async fn round(&self, ask: &Ask, received: &BTreeMap<&String, Received>) -> Round {
        let response = |url| match (received.get(url).map(|it| &it.response), self.seeker) {
            (Some(Response::Member(it)), Some(Seeker { listed, founder: Some(founder), .. }))
                if listing::has_another_token(listed, founder, &it.report) =>
            {
                Some(Response::OtherToken)
            }
            (None, _) if ask.purpose == Purpose::Standby => None,
            (response, _) => Some(
                response.cloned().unwrap_or_else(|| Response::Silent("no response yet".to_owned())),
            ),
        };
        let responses =
            ask.urls.iter().filter_map(|url| Some((url.clone(), response(url)?))).collect();
        let own_urls =
            self.seeker.iter().flat_map(|it| it.own_urls).map(|url| url.as_str().to_owned());
        let mut round = Round::new(ask.purpose, responses, &own_urls.collect::<Vec<_>>());
        round.senders = received
            .iter()
            .filter_map(|(&url, it)| Some((url.clone(), it.sender.clone()?)))
            .collect();
        let Some(seeker) = self.seeker else { return round };
        if seeker.resolves_names && round.own_ids.is_empty() {
            let reports =
                round.members().filter(|it| it.report.active_level >= FormatLevel::REPAIR);
            let rows: Vec<_> = reports.flat_map(|it| &it.report.members).collect();
            round.own_ids = if rows.is_empty() {
                Vec::new()
            } else {
                names::members_at(seeker.own_urls, &rows).await
            };
        }
        for (url, response) in round.responses.iter().filter(|_| seeker.joins) {
            if let Response::Member(it) = response {
                round.fits.insert(
                    url.clone(),
                    listing::find_self(seeker.listed, &it.report.members).await,
                );
            }
        }
        round
    }
}

async fn read(response: http::Response<Incoming>) -> Result<Received> {
    let headers = response.headers();
    let (sender, mut data) = (sender_of(headers), DataSize::default());
    let response = match response.status() {
        StatusCode::NO_CONTENT => Response::NoData(ClusterId(
            reports::id(headers, CLUSTER).context("it names no cluster")?,
        )),
        StatusCode::GONE => Response::Waiting,
        _ => {
            let [has_quorum, has_entry, has_removal] =
                [QUORUM, ENTRY, REMOVAL].map(|name| headers.contains_key(name));
            let position =
                from_header(headers, POSITION).and_then(|bytes| Position::decode(&bytes[..]).ok());
            let received = read_report(response).await?;
            let (report, is_metastore) = (received.report, received.is_metastore);
            data = received.data;
            Response::Member(Box::new(MemberResponse {
                report,
                has_quorum,
                has_entry,
                has_removal,
                position,
                has_keys: data.versions > 0,
                is_metastore,
            }))
        }
    };
    Ok(Received { response, sender, data })
}

/// The URLs as text.
pub(crate) fn texts(urls: &[Url]) -> Vec<String> {
    urls.iter().map(|url| url.as_str().to_owned()).collect()
}
