//! The token of a request, with its digest.
//!
//! Most connections send the same token with every request. So each connection caches its first token, with the digest. Whether a token is
//! valid is still looked up for each request.

use std::fmt;
use std::sync::{Arc, OnceLock};

use constant_time_eq::constant_time_eq;
use conventions::sha256;

/// Bytes of a token in a request. JSON web tokens of other programs can be long.
const TOKEN_BYTES_MAX: usize = 8 << 10;

/// How the tokens of the console begin. No other token has a colon.
pub(crate) const SESSION_PREFIX: &str = "session:";

pub struct Token {
    text: Box<[u8]>,
    digest: OnceLock<[u8; 32]>,
    /// Whether this use extends the life of a simple token.
    pub(crate) is_renewed: bool,
}

/// The first token that a connection has sent.
#[derive(Debug, Default)]
pub(crate) struct FirstToken(OnceLock<Arc<Token>>);

impl Token {
    /// A text that is too long is replaced with one that is never valid.
    pub fn new(text: &[u8]) -> Token {
        let text = if text.len() <= TOKEN_BYTES_MAX { text } else { b"too long" };
        Token { text: text.into(), digest: OnceLock::new(), is_renewed: true }
    }

    /// For a request that nobody has asked for, such as that of a page that refreshes itself.
    pub fn without_renewal(text: &[u8]) -> Token {
        Token { is_renewed: false, ..Token::new(text) }
    }

    pub(crate) fn text(&self) -> &[u8] {
        &self.text
    }

    /// Whether it is a simple token even on a member that issues JSON web tokens.
    pub(crate) fn is_session(&self) -> bool {
        self.text.starts_with(SESSION_PREFIX.as_bytes())
    }

    /// The form in which members store a simple token.
    pub(crate) fn digest(&self) -> &[u8; 32] {
        self.digest.get_or_init(|| sha256([&self.text]))
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Token").finish_non_exhaustive()
    }
}

impl FirstToken {
    /// The token with this text.
    pub(crate) fn get_or_new(&self, text: &[u8]) -> Arc<Token> {
        let new = || Arc::new(Token::new(text));
        let first = self.0.get_or_init(new);
        // Behind a proxy, several users share a connection: the time must not reveal the token of another one.
        if constant_time_eq(&first.text, text) { Arc::clone(first) } else { new() }
    }
}

#[test]
fn a_connection_reuses_its_first_token_only_for_the_same_text() {
    let connection = FirstToken::default();
    let first = connection.get_or_new(b"ada's");
    for text in [&b"bob's"[..], b"ada'", b"ada's2", b""] {
        let other = connection.get_or_new(text);
        assert_eq!((other.text(), &other.digest()[..]), (text, &sha256([text])[..]));
    }
    assert!(Arc::ptr_eq(&first, &connection.get_or_new(b"ada's")));
}
