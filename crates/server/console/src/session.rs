//! Who visits a page, and whether the request may be served. A session is a token in a cookie.
//!
//! | file | job |
//! |---|---|
//! | [`arrival`] | whether a request has come directly, through a proxy, or from `metastorectl console` |
//! | [`guard`] | rejects the requests of other sites |
//! | [`visit`] | one request: its caller, keyspace, parameters and language |
//! | `quorum` | whether a page shows the cluster's data, or the member's own copy |
//! | [`local_sessions`] | the logins and logouts that no quorum has recorded |
//! | [`cookies`] | reads and writes the cookies |

pub(crate) mod arrival;
pub(crate) mod cookies;
pub(crate) mod guard;
pub(crate) mod local_sessions;
pub(crate) mod quorum;
pub(crate) mod visit;
