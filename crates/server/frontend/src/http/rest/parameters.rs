//! What a request says beside its body: keys in paths, parameters and conditions.

use std::collections::BTreeMap;
use std::str::FromStr;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Uri, header};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};

use super::Problem;

/// The parameters after the `?`. One without a value is a switch.
pub(super) struct Parameters(BTreeMap<String, String>);

impl Parameters {
    /// Reads them.
    ///
    /// # Errors
    /// One is not in `known`: a misspelt condition must not be ignored.
    pub(super) fn read(uri: &Uri, known: &[&str]) -> Result<Parameters, Problem> {
        let query = uri.query().unwrap_or_default();
        let pairs = url::form_urlencoded::parse(query.as_bytes()).into_owned();
        let parameters: BTreeMap<String, String> = pairs.collect();
        match parameters.keys().find(|name| !known.contains(&name.as_str())) {
            None => Ok(Parameters(parameters)),
            Some(unknown) => {
                let known = known.join(", ");
                Err(Problem::invalid(format!("unknown parameter {unknown}; known are: {known}")))
            }
        }
    }

    /// Whether a switch is on.
    ///
    /// # Errors
    /// It has another value than `true` or `false`: `?prefix=0` must not delete a prefix.
    pub(super) fn has(&self, name: &str) -> Result<bool, Problem> {
        match self.text(name) {
            None | Some("false") => Ok(false),
            Some("" | "true") => Ok(true),
            Some(text) => Err(Problem::invalid(format!(
                "the parameter {name} needs true, false or no value, not {text:?}"
            ))),
        }
    }

    pub(super) fn text(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    pub(super) fn number<N: FromStr>(&self, name: &str) -> Result<Option<N>, Problem> {
        let Some(text) = self.0.get(name) else { return Ok(None) };
        let number = text.parse().map_err(|_| {
            Problem::invalid(format!("the parameter {name} needs a number, not {text:?}"))
        });
        number.map(Some)
    }

    /// A number of at least `min`.
    pub(super) fn at_least(&self, name: &str, min: i64) -> Result<Option<i64>, Problem> {
        match self.number(name)? {
            Some(number) if number < min => {
                Err(Problem::invalid(format!("the parameter {name} must be at least {min}")))
            }
            number => Ok(number),
        }
    }
}

/// The rest of the path after `prefix`, of any bytes.
pub(super) fn rest_of_path(uri: &Uri, prefix: &str) -> Bytes {
    let rest = uri.path().strip_prefix(prefix).unwrap_or_default();
    Bytes::from_owner(percent_encoding::percent_decode_str(rest).collect::<Vec<u8>>())
}

/// The path that [`rest_of_path`] reads as `key`.
pub(super) fn path_of(prefix: &str, key: &[u8]) -> HeaderValue {
    const ESCAPED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'_').remove(b'.');
    let path = format!("{prefix}{}", percent_encode(key, ESCAPED));
    HeaderValue::try_from(path).expect("all other bytes are escaped")
}

/// The id of a lease in the path.
pub(super) fn lease_id(uri: &Uri) -> Result<i64, Problem> {
    let id = uri.path().strip_prefix("/leases/").unwrap_or_default();
    id.parse().map_err(|_| Problem::invalid(format!("{id:?} is not the id of a lease")))
}

/// What `If-Match` or `If-None-Match` asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Version {
    /// `*`
    Any,
    /// The revision of the last change, which is the `ETag`.
    Revision(i64),
}

pub(super) fn condition(
    headers: &HeaderMap,
    name: &HeaderName,
) -> Result<Option<Version>, Problem> {
    let Some(value) = headers.get(name) else { return Ok(None) };
    let text = value.to_str().unwrap_or_default().trim();
    if text == "*" {
        return Ok(Some(Version::Any));
    }
    let revision = text.trim_start_matches("W/").trim_matches('"').parse().map_err(|_| {
        Problem::invalid(format!("{name} needs * or the ETag of an answer, not {text:?}"))
    });
    revision.map(|revision| Some(Version::Revision(revision)))
}

/// User and password of `curl --user`.
pub(super) fn basic_login(headers: &HeaderMap) -> Option<(String, String)> {
    let value = headers.get(header::AUTHORIZATION)?.to_str().ok()?;
    let decoded = BASE64_STANDARD.decode(value.strip_prefix("Basic ")?).ok()?;
    let text = String::from_utf8(decoded).ok()?;
    let (name, password) = text.split_once(':')?;
    Some((name.to_owned(), password.to_owned()))
}
