//! The background tasks that look after the data. They use the member through its [`handle`](crate::handle), as requests do.
//!
//! | file | job |
//! |---|---|
//! | [`compactor`] | proposes automatic compactions |
//! | [`corruption`] | compares the data with that of the other members |
//! | `digests` | collects their digests for that |
//! | [`data_memory`] | warns when the data outgrows the memory |
//! | [`read_back`] | finds damaged files, and writes them again |
//! | `replacement` | replaces the data by that of the leader |
//! | [`revision_times`] | remembers when revisions were written |

pub mod compactor;
pub mod corruption;
pub mod data_memory;
pub(crate) mod digests;
pub mod read_back;
pub(crate) mod replacement;
pub mod revision_times;
