//! One request for a page: who sends it, with which parameters, and in which language.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use api::limits::memory_budget::MemoryReservation;
use api::{Caller, ClusterApi, EtcdError, KeyspaceApi, Token};
use axum::body::Body;
use bytes::Bytes;
use http::request::Parts;
use http::{HeaderMap, Method, StatusCode, Version};
use http_body_util::BodyExt as _;
use percent_encoding::percent_decode_str;
use url::form_urlencoded;

use super::arrival::Arrival;
use super::guard::{self, Access};
use super::local_sessions::LocalSession;
use super::{cookies, quorum};
use crate::formats::escaped;
use crate::{Console, Problem, Result};

/// Each preference and its values.
const PREFERENCES: [(&str, [&str; 2]); 2] = [("lang", ["en", "zh"]), ("theme", ["light", "dark"])];
const PREFERENCE_SECONDS: u32 = 365 * 24 * 3600;

/// The cookie and the field of a form whose values must be equal: see [`guard::Sender::NeedsProof`].
pub(crate) const PROOF: &str = "proof";

/// The parameter with which a script refreshes its page.
const REFRESH: &str = "refresh";

const FORM_TIMEOUT: Duration = Duration::from_secs(60);

/// A byte of a value takes up to six in a form: a line feed is sent as `%0D%0A`.
const FORM_BYTES_PER_VALUE_BYTE: usize = 6;

/// The size of a form without a value.
const SMALL_FORM_BYTES_MAX: usize = 64 << 10;
/// A form is received, decoded, compared and shown again.
const FORM_COPIES: u64 = 4;
const FIELDS_MAX: usize = 32;

pub(crate) struct Visit {
    pub(crate) console: Arc<Console>,
    pub(crate) cluster: Arc<ClusterApi>,
    /// That of the keyspace, after [`Visit::enter`].
    pub(crate) api: Arc<KeyspaceApi>,
    pub(crate) caller: Caller,
    /// The path after `/ui/`.
    pub(crate) page: String,
    pub(crate) arrival: Arrival,
    pub(crate) headers: HeaderMap,
    pub(crate) version: Version,
    pub(crate) is_chinese: bool,
    /// The name in the session or in the certificate. It is only shown: the token proves the user.
    pub(crate) user: Option<String>,
    /// The [key](Visit::session_key) of the token, if that is from a cookie.
    pub(crate) session: Option<String>,
    /// The value of [`PROOF`], unless the browser itself tells where its forms come from.
    pub(crate) proof: Option<String>,
    /// The caller without the keyspace in the URL and its session, after [`Visit::enter`].
    bare_caller: Option<Caller>,
    /// The query of the URL.
    query: BTreeMap<String, String>,
    form: BTreeMap<String, String>,
    is_get: bool,
    form_memory: Option<MemoryReservation>,
}

struct Session {
    key: String,
    user: String,
}

impl Visit {
    pub(crate) fn new(console: Arc<Console>, arrival: Arrival, head: &Parts) -> Visit {
        let caller = head.extensions.get::<Caller>().expect("the connection adds it").clone();
        let query = head.uri.query().unwrap_or_default().as_bytes();
        let needs_proof = !arrival.is_relayed && !head.headers.contains_key("sec-fetch-site");
        let proof = cookies::find(&head.headers, PROOF).map(str::to_owned);
        let mut visit = Visit {
            api: Arc::clone(console.cluster.default_keyspace()),
            cluster: Arc::clone(&console.cluster),
            console,
            session: None,
            bare_caller: None,
            proof: proof.or_else(|| needs_proof.then(cookies::random_value)?.ok()),
            user: caller.connection.certificate.clone(),
            caller,
            page: head.uri.path().trim_start_matches("/ui").trim_matches('/').to_owned(),
            arrival,
            headers: head.headers.clone(),
            version: head.version,
            is_chinese: false,
            query: form_urlencoded::parse(query).into_owned().take(FIELDS_MAX).collect(),
            form: BTreeMap::new(),
            is_get: head.method == Method::GET,
            form_memory: None,
        };
        let language = visit.preference("lang");
        let language = language.or_else(|| guard::text(&visit.headers, "accept-language"));
        visit.is_chinese = language.is_some_and(|language| language.starts_with("zh"));
        visit
    }

    /// Finds the keyspace, checks that the console is on in it, and takes the token from the session.
    pub(crate) async fn enter(&mut self) -> Result<()> {
        let bare_caller = self.caller.clone();
        if !self.text("keyspace").is_empty() {
            self.caller.keyspace = Some(self.text("keyspace").to_owned().into());
        }
        self.caller.reads_own_copy =
            !quorum::is_confirmed(&self.console, &self.caller, !self.is_get).await?;
        // With a quorum, this member has just learned of all keyspaces.
        self.api = self.cluster.route(&mut self.caller)?;
        let config = self.api.config();
        let is_secured = self.api.is_secured() || config.client_tls.requires_certificates();
        if is_secured && Access::of(&config) == Access::Unsecured && !self.arrival.is_relayed {
            return Err(Problem::new(
                StatusCode::FORBIDDEN,
                self.t(
                    "This member is secured. Run metastorectl console, or start the member with --enable-console=on.",
                    "此成员已启用安全保护。请运行 metastorectl console，或使用 --enable-console=on 启动此成员。",
                ),
            ));
        }

        let mut caller = self.caller.clone();
        if let Some(Session { key, user }) = self.resume_session(&self.api, &mut caller) {
            self.caller = caller;
            self.session = Some(key);
            self.user = Some(user);
        }
        // A closed tenant serves the roots of `default`, who log in and out there.
        if self.api.is_closed() {
            let mut caller = self.caller.clone();
            if let Some(session) = self.resume_session(self.cluster.default_keyspace(), &mut caller)
            {
                self.caller = caller;
                self.user = Some(session.user);
            }
        }
        self.bare_caller = Some(bare_caller);
        Ok(())
    }

    pub(crate) fn has_entered(&self) -> bool {
        self.bare_caller.is_some()
    }

    /// Whether a URL without a keyspace leads the visitor to `default`, with the rights of root.
    pub(crate) fn may_list_keyspaces(&self) -> bool {
        let Some(mut caller) = self.bare_caller.clone() else { return false };
        let Ok(api) = self.cluster.route(&mut caller) else { return false };

        self.resume_session(&api, &mut caller);
        api.keyspace().is_default() && api.has_root_rights(&caller)
    }

    /// Browsers send a cookie to all ports of a host, so each cluster and keyspace has a name of its own.
    pub(crate) fn session_name(&self) -> String {
        session_name(&self.api)
    }

    /// The key of a token in the local sessions.
    pub(crate) fn session_key(&self, token: &str) -> String {
        session_key(&self.api, token)
    }

    /// Gives `caller` the token of the visitor's session in the keyspace of `api`.
    fn resume_session(&self, api: &KeyspaceApi, caller: &mut Caller) -> Option<Session> {
        let cookie = cookies::find(&self.headers, &session_name(api));
        let (user, token) = cookie.filter(|_| api.is_auth_enabled())?.split_once(':')?;
        let [user, mut token] =
            [user, token].map(|it| percent_decode_str(it).decode_utf8_lossy().into_owned());
        let key = session_key(api, &token);

        // A page that is left open must not keep its session.
        let is_use = self.page != "events" && !self.has(REFRESH);
        match self.console.local_sessions.find(&key, api.config().auth.token_ttl, is_use) {
            Some(LocalSession::LoggedIn(identity)) if self.is_own_copy() => {
                caller.identified = Some(Box::new(identity));
            }
            // After a restart, the copy may lack the logout.
            None if api.is_ready() => {}
            _ => token.clear(),
        }
        let new_token = if is_use { Token::new } else { Token::without_renewal };
        caller.token = Some(new_token(token.as_bytes()).into());
        Some(Session { key, user })
    }

    /// The choice in the URL, or else in a cookie.
    pub(crate) fn preference(&self, name: &str) -> Option<&str> {
        let (_, values) = PREFERENCES.iter().find(|(known, _)| *known == name)?;
        let choices = [Some(self.text(name)), cookies::find(&self.headers, name)];
        choices.into_iter().flatten().find(|choice| values.contains(choice))
    }

    /// Keeps the preferences in the URL, and a new proof.
    pub(crate) fn set_cookies(&self, response: &mut HeaderMap) {
        for (name, values) in PREFERENCES {
            if values.contains(&self.text(name)) {
                cookies::set(response, name, self.text(name), Some(PREFERENCE_SECONDS), false);
            }
        }
        // A form of another site comes without the cookie, and must not replace it.
        let is_new = self.is_get && cookies::find(&self.headers, PROOF).is_none();
        if let Some(proof) = self.proof.as_ref().filter(|_| is_new) {
            cookies::set(response, PROOF, proof, None, false);
        }
    }

    pub(crate) async fn read_form(&mut self, mut body: Body) -> Result<()> {
        let value_bytes =
            if self.page == "edit" { self.api.config().limits.request_bytes } else { 0 };
        let bytes_max = value_bytes * FORM_BYTES_PER_VALUE_BYTE + SMALL_FORM_BYTES_MAX;
        let (mut memory, mut form) = (self.caller.memory().take()?, Vec::new());
        let deadline = tokio::time::Instant::now() + FORM_TIMEOUT;
        while let Some(frame) =
            tokio::time::timeout_at(deadline, body.frame()).await.map_err(|_| EtcdError::Timeout)?
        {
            let frame = frame.map_err(|error| Problem::invalid(error.to_string()))?;
            let Ok(data) = frame.into_data() else { continue };
            if form.len() + data.len() > bytes_max {
                return Err(EtcdError::RequestTooLarge.into());
            }
            memory.charge(data.len() as u64 * FORM_COPIES)?;
            form.extend_from_slice(&data);
        }
        self.form = form_urlencoded::parse(&form).into_owned().take(FIELDS_MAX).collect();
        // As hex, a byte takes three characters.
        if self.text("text").len() > 4 * value_bytes {
            self.form.clear();
            return Err(EtcdError::RequestTooLarge.into());
        }
        self.form_memory = Some(memory);
        Ok(())
    }

    pub(crate) fn check_proof(&self) -> Result<()> {
        let proof = cookies::find(&self.headers, PROOF).filter(|proof| !proof.is_empty());
        let why = self.t(
            "This form is not from a page of the console, or its cookie is missing. Reload the page, and try again.",
            "此表单并非来自控制台的页面，或缺少其 Cookie。请刷新页面后重试。",
        );
        let is_proved = proof == Some(self.text(PROOF));
        is_proved.then_some(()).ok_or_else(|| Problem::new(StatusCode::FORBIDDEN, why))
    }

    /// Whether there is no quorum, so that all reads of the visit show what this member has.
    pub(crate) fn is_own_copy(&self) -> bool {
        self.caller.reads_own_copy
    }

    pub(crate) fn check_quorum(&self) -> Result<()> {
        let why = self.t(
            "This needs a quorum, and this member reaches none. Nothing was changed. See the overview.",
            "此操作需要法定人数，但此成员目前无法达到。未做任何更改。请查看概览。",
        );
        let has_quorum = !self.is_own_copy();
        has_quorum.then_some(()).ok_or_else(|| Problem::new(StatusCode::SERVICE_UNAVAILABLE, why))
    }

    /// Whether the visitor has asked for the contents of the Secrets on this page.
    pub(crate) fn shows_secrets(&self) -> bool {
        self.text("secrets") == "show"
    }

    pub(crate) fn is_writable(&self) -> bool {
        Access::of(&self.api.config()) != Access::ReadOnly && !self.is_own_copy()
    }

    pub(crate) fn check_writable(&self) -> Result<()> {
        self.check_quorum()?;
        let why = self.t(
            "This console is read-only. Make the change with metastorectl.",
            "此控制台为只读。请使用 metastorectl 进行更改。",
        );
        self.is_writable().then_some(()).ok_or_else(|| Problem::new(StatusCode::FORBIDDEN, why))
    }

    /// The text in the language of the visitor.
    pub(crate) fn t<T>(&self, english: T, chinese: T) -> T {
        if self.is_chinese { chinese } else { english }
    }

    /// A field of the form or a parameter of the URL; empty if it is missing.
    pub(crate) fn text(&self, name: &str) -> &str {
        self.form.get(name).or_else(|| self.query.get(name)).map_or("", String::as_str)
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.query.contains_key(name)
    }

    /// A parameter in the notation of [`escaped`].
    pub(crate) fn bytes(&self, name: &str) -> Bytes {
        escaped::unescape(self.text(name)).into()
    }

    /// `None` if the parameter is empty.
    pub(crate) fn number<T: FromStr>(&self, name: &str) -> Result<Option<T>> {
        let text = self.text(name).trim();
        let why = self.t("is not a valid number.", "不是有效的数字。");
        let number = (!text.is_empty()).then(|| text.parse()).transpose();
        number.map_err(|_| Problem::invalid(format!("“{text}” {why}")))
    }

    /// The id of a member or of a lease.
    pub(crate) fn id(&self) -> Result<u64> {
        let why = self.t("The id must be hexadecimal.", "ID 必须是十六进制数。");
        u64::from_str_radix(self.text("id"), 16).map_err(|_| Problem::invalid(why))
    }

    /// The revision that the parameter `at` means: a number, a duration before now, or a time. 0 is the newest.
    pub(crate) fn revision(&self) -> Result<i64> {
        let text = self.text("at").trim();
        if text.bytes().all(|byte| byte.is_ascii_digit()) {
            return Ok(self.number("at")?.unwrap_or(0));
        }
        let Some(time) = key_tools::time::parse(text, SystemTime::now()) else {
            return Err(Problem::invalid(self.t(
                "“As of” takes a revision (42), an age (5m) or a time in UTC (2030-01-31 12:00:00).",
                "“时间点”可以是修订号（42）、距今时长（5m）或 UTC 时间（2030-01-31 12:00:00）。",
            )));
        };
        let ago = time.elapsed().unwrap_or_default();
        let (times, keyspace) = (self.api.revision_times(), self.api.keyspace());
        let newest = state::Revision(self.api.header().revision);
        let revision =
            Instant::now().checked_sub(ago).and_then(|time| times.before(keyspace, time, newest));
        revision.map(|revision| revision.0).ok_or_else(|| {
            let reach = times.reach(keyspace).as_secs();
            Problem::not_found(self.t(
                format!("This member knows the times of the last {reach} seconds only. Enter a revision."),
                format!("此成员只记得最近 {reach} 秒的时间。请输入修订号。"),
            ))
        })
    }

    /// The URL of a page in the same keyspace. Empty parameters are left out.
    pub(crate) fn link(&self, page: &str, parameters: &[(&str, &str)]) -> String {
        let keyspace = [("keyspace", self.query.get("keyspace").map_or("", String::as_str))];
        self.url(
            page,
            parameters.iter().chain(&keyspace).copied().filter(|(_, value)| !value.is_empty()),
        )
    }

    /// The URL of this page with other values of some parameters. An empty value removes its parameter.
    pub(crate) fn link_here(&self, changes: &[(&str, &str)]) -> String {
        let is_changed = |name: &str| changes.iter().any(|(changed, _)| *changed == name);
        let kept = self.query.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let kept = kept
            .filter(|(name, _)| !is_changed(name) && !["lang", "theme", REFRESH].contains(name));
        let has_get =
            self.is_get || ["edit", "confirm", "login", "restore"].contains(&self.page.as_str());
        let changes = changes.iter().copied().filter(|(_, value)| !value.is_empty());
        self.url(if has_get { &self.page } else { "" }, kept.chain(changes))
    }

    /// The URL of a page or an asset, with exactly these parameters.
    pub(crate) fn url<'a>(
        &self,
        page: &str,
        parameters: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> String {
        let root = &self.arrival.root;
        match form_urlencoded::Serializer::new(String::new()).extend_pairs(parameters).finish() {
            query if query.is_empty() => format!("{root}{page}"),
            query => format!("{root}{page}?{query}"),
        }
    }
}

fn session_name(api: &KeyspaceApi) -> String {
    format!("{:x}", api.header().cluster_id)
}

fn session_key(api: &KeyspaceApi, token: &str) -> String {
    format!("{}={token}", session_name(api))
}
