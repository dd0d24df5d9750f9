//! Who visits a page, and whether the request may be served. The console keeps no state: a session is a cookie.
//!
//! | file | job |
//! |---|---|
//! | [`guard`] | rejects the requests of other sites |
//! | [`visit`] | one request: its caller, keyspace, parameters and language |
//! | [`cookies`] | reads and writes the cookies |

pub(crate) mod cookies;
pub(crate) mod guard;
pub(crate) mod visit;
