//! Passwords and tokens as configured.
//!
//! ```text
//! --auth-token=simple
//! --auth-token=jwt,sign-method=RS256,pub-key=auth.pub,priv-key=auth.key,ttl=10m
//! ```

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use jsonwebtoken::Algorithm;

use crate::duration::GoDuration;
use crate::error::{InvalidConfig, TokenSettingsError};
use crate::notice::Notice;
use crate::settings::Settings;
use crate::settings::numbers::{Bounds, bounded, nonzero};

/// What bcrypt accepts.
const BCRYPT_COST: Bounds = Bounds { min: 4, max: 31 };
/// Without any, a password that is remembered would be hashed for each login.
const FREE_ATTEMPTS: Bounds = Bounds { min: 1, max: u32::MAX as u64 };
/// Half of the time after which wrong passwords are forgotten.
const LOGIN_DELAY_MAX: Duration = Duration::from_secs(30);
/// Clients repeat a rejected login at once, which would take more CPU time than the hashes.
const LOGIN_QUEUE_TIMEOUT_MIN: Duration = Duration::from_secs(2);
/// etcd's defaults.
const BCRYPT_COST_DEFAULT: u64 = 10;
const SIMPLE_TTL_DEFAULT: Duration = Duration::from_secs(300);
const JWT_TTL_DEFAULT: Duration = Duration::from_secs(300);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthSettings {
    /// How long a simple token is valid after its last use.
    pub token_ttl: Duration,
    /// The logarithm of the rounds of bcrypt.
    pub bcrypt_cost: u32,
    pub logins: LoginLimits,
    /// `None` means simple tokens.
    pub jwt: Option<JwtSettings>,
    /// The cluster requires authentication even while `default` has it off.
    pub is_required: bool,
    /// The tenants that need no authentication although the cluster requires it.
    pub open_keyspaces: Vec<String>,
    /// With it, a member requires authentication, and enables it whenever it is off.
    pub root_password_file: Option<PathBuf>,
}

/// What slows down somebody who guesses passwords.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LoginLimits {
    /// Different wrong passwords of a user from one address before the next attempt is delayed.
    pub free_attempts: u32,
    pub delay_max: Duration,
    /// How long a login waits for a thread.
    pub queue_timeout: Duration,
}

/// JSON web tokens: how they are signed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JwtSettings {
    pub algorithm: TokenAlgorithm,
    /// Not used by the HS algorithms. The default is the one that belongs to the private key.
    pub public_key: Option<PathBuf>,
    /// The private key, or the secret of the HS algorithms. A member without one verifies tokens and issues none.
    pub private_key: Option<PathBuf>,
    pub ttl: Duration,
}

/// What signs tokens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TokenAlgorithm {
    /// One of those that the library for tokens has.
    Common(Algorithm),
    Es512,
}

impl TokenAlgorithm {
    fn parse(name: &str) -> Option<TokenAlgorithm> {
        if name == "ES512" {
            return Some(TokenAlgorithm::Es512);
        }
        name.parse().ok().map(TokenAlgorithm::Common)
    }
}

/// Its name in `--auth-token` and in tokens.
impl fmt::Display for TokenAlgorithm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TokenAlgorithm::Common(algorithm) => write!(f, "{algorithm:?}"),
            TokenAlgorithm::Es512 => f.write_str("ES512"),
        }
    }
}

pub(crate) fn read(settings: &mut Settings) -> Result<AuthSettings, InvalidConfig> {
    let cost = bounded(settings, "bcrypt-cost", BCRYPT_COST).unwrap_or_else(|_| {
        let used = BCRYPT_COST_DEFAULT.to_string();
        settings.note(Notice::Adjusted { flag: "bcrypt-cost", used });
        BCRYPT_COST_DEFAULT
    });
    let mut unknown = Vec::new();
    let jwt = parse(settings.text("auth-token"), &mut unknown).map_err(InvalidConfig::AuthToken)?;
    for name in unknown {
        let why = "jwt has the options sign-method, pub-key, priv-key and ttl".to_owned();
        settings.note(Notice::Ignored { setting: format!("option {name} of --auth-token"), why });
    }
    Ok(AuthSettings {
        token_ttl: match settings.uint("auth-token-ttl") {
            // As in etcd.
            0 => SIMPLE_TTL_DEFAULT,
            seconds => Duration::from_secs(seconds),
        },
        bcrypt_cost: u32::try_from(cost).expect("the bounds have 32 bits"),
        logins: logins(settings)?,
        jwt,
        is_required: settings.switch("require-auth"),
        open_keyspaces: settings.texts("open-keyspaces").to_vec(),
        root_password_file: settings.nonempty("root-password-file").map(PathBuf::from),
    })
}

fn logins(settings: &Settings) -> Result<LoginLimits, InvalidConfig> {
    let free_attempts = bounded(settings, "login-free-attempts", FREE_ATTEMPTS)?;
    let free_attempts = u32::try_from(free_attempts).expect("the bounds have 32 bits");
    let delay_max = nonzero(settings, "login-delay-max")?;
    if delay_max > LOGIN_DELAY_MAX {
        let why = "wrong passwords are forgotten after a minute, so it must be 30s at most";
        return Err(InvalidConfig::Unsafe { setting: "--login-delay-max".to_owned(), why });
    }
    let queue_timeout = settings.duration("login-queue-timeout").as_std();
    if queue_timeout < LOGIN_QUEUE_TIMEOUT_MIN {
        let why = "clients repeat a rejected login at once, so it must be 2s at least";
        return Err(InvalidConfig::Unsafe { setting: "--login-queue-timeout".to_owned(), why });
    }
    Ok(LoginLimits { free_attempts, delay_max, queue_timeout })
}

/// Adds the names of options that do not exist to `unknown`.
fn parse(text: &str, unknown: &mut Vec<String>) -> Result<Option<JwtSettings>, TokenSettingsError> {
    let mut parts = text.split(',');
    let kind = parts.next().unwrap_or_default();
    match kind {
        // etcd ignores options of simple tokens.
        "" | "simple" => return Ok(None),
        "jwt" => {}
        other => return Err(TokenSettingsError::Kind(other.to_owned())),
    }
    let mut algorithm = None;
    let (mut public_key, mut private_key, mut ttl) = (None, None, JWT_TTL_DEFAULT);
    for part in parts {
        let Some((name, value)) = part.split_once('=') else {
            return Err(TokenSettingsError::Option(part.to_owned()));
        };
        match name {
            "pub-key" | "priv-key" | "ttl" if value.is_empty() => {}
            "sign-method" => algorithm = TokenAlgorithm::parse(value),
            "pub-key" => public_key = Some(PathBuf::from(value)),
            "priv-key" => private_key = Some(PathBuf::from(value)),
            "ttl" => {
                let parsed = GoDuration::parse(value).filter(|ttl| ttl.0 > 0);
                ttl = parsed.ok_or_else(|| TokenSettingsError::Ttl(value.to_owned()))?.as_std();
            }
            other => unknown.push(other.to_owned()),
        }
        if name == "sign-method" && algorithm.is_none() {
            return Err(TokenSettingsError::Algorithm(value.to_owned()));
        }
    }
    let algorithm = algorithm.ok_or_else(|| TokenSettingsError::Algorithm(String::new()))?;
    Ok(Some(JwtSettings { algorithm, public_key, private_key, ttl }))
}

#[test]
fn the_options_of_web_tokens_are_read() {
    let mut unknown = Vec::new();
    let parsed = parse("jwt,sign-method=HS256,key=a,pub-key=,ttl=", &mut unknown);
    let jwt = parsed.expect("valid").expect("not simple");
    assert_eq!((jwt.public_key, jwt.ttl, unknown), (None, JWT_TTL_DEFAULT, vec!["key".to_owned()]));
    let parse = |text| parse(text, &mut Vec::new());
    let parsed = parse("jwt,sign-method=ES256,pub-key=a.pub,priv-key=a.key,ttl=1m30s");
    let jwt = parsed.expect("valid").expect("not simple");
    let algorithm = TokenAlgorithm::Common(Algorithm::ES256);
    assert_eq!((jwt.algorithm, jwt.ttl), (algorithm, Duration::from_secs(90)));
    assert_eq!(jwt.public_key, Some("a.pub".into()));
    assert_eq!(parse("simple"), Ok(None));
    for (text, error) in [
        ("other", TokenSettingsError::Kind("other".to_owned())),
        ("jwt", TokenSettingsError::Algorithm(String::new())),
        ("jwt,sign-method=none", TokenSettingsError::Algorithm("none".to_owned())),
        ("jwt,sign-method=HS256,ttl=0s", TokenSettingsError::Ttl("0s".to_owned())),
        ("jwt,sign-method", TokenSettingsError::Option("sign-method".to_owned())),
    ] {
        assert_eq!(parse(text), Err(error), "{text}");
    }
}
