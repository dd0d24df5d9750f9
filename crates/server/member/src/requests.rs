//! The queues that carry a request to the two machines, and its reply back. [`handle`](crate::handle) is their entrance.
//!
//! ```text
//! handle ─▶ submissions ─▶ inbox ─▶ core, applier ─▶ replies, watch_queue ─▶ connection
//! ```
//!
//! | file | job |
//! |---|---|
//! | [`messages`] | what the core thread and the applier receive |
//! | [`submissions`] | collects the requests of a connection thread into batches |
//! | [`inbox`] | the queue of the core task |
//! | `pending`, `pending_reads` | the requests that wait for the applier, and the reads that wait for the leader |
//! | `traced_commands` | the commands that another member traces |
//! | `timeout` | names the cause of a timeout |
//! | [`replies`] | returns the replies in batches |
//! | [`watch_queue`] | the bounded queue of one watch stream |

pub mod inbox;
pub mod messages;
pub(crate) mod pending;
pub(crate) mod pending_reads;
pub mod replies;
pub mod submissions;
pub(crate) mod timeout;
mod traced_commands;
pub mod watch_queue;
