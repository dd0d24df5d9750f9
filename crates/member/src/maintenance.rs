//! The background tasks that look after the data. They use the member through its [`handle`](crate::handle), as requests do.
//!
//! | file | job |
//! |---|---|
//! | [`compactor`] | proposes automatic compactions |
//! | [`corruption`] | compares the data with that of the other members |
//! | [`revision_times`] | remembers when revisions were written |

pub mod compactor;
pub mod corruption;
pub mod revision_times;
