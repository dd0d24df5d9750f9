//! Locks, elections, barriers, queues and transactions with retries.
//!
//! All of them consist of keys, in the layout of the Go client's packages `concurrency` and `recipes`, so that programs in
//! Go and Rust can share them:
//!
//! | type | keys |
//! |---|---|
//! | [`Mutex`] | `NAME/LEASE` |
//! | [`RwMutex`] | `NAME/read/TIME`, `NAME/write/TIME` |
//! | [`Election`] | `NAME/LEASE`, with the value of the candidate |
//! | [`Barrier`] | `NAME` |
//! | [`DoubleBarrier`] | `NAME/waiters/TIME`, `NAME/ready` |
//! | [`Queue`] | `NAME/TIME` |
//! | [`PriorityQueue`] | `NAME/PRIORITY/NUMBER`, `__NAME/PRIORITY` |
//!
//! ```
//! # testkit::example!(run, client => {
//! use metastore_client::concurrency::{Mutex, Session};
//!
//! let session = Session::start(&client).await?;
//! let lock = Mutex::new(&session, "locks/report").lock().await?;
//! println!("no other program writes the report now; fencing revision {}", lock.revision());
//! lock.unlock().await?;
//! # });
//! ```
//!
//! Locks and candidates belong to a [`Session`]. When its program ends or loses the cluster, its keys disappear after
//! their time to live. A lock that is dropped is released in the background, and so is the place of a waiting call that is
//! cancelled.

mod barrier;
mod consumer;
mod double_barrier;
mod election;
mod mutex;
mod observer;
mod priority_queue;
mod queue;
mod rw_mutex;
mod session;
mod session_key;
mod session_keys;
mod stm;
mod waiting;

pub use barrier::Barrier;
pub use double_barrier::{DoubleBarrier, Participant};
pub use election::{Election, Leadership};
pub use mutex::{Lock, Mutex};
pub use observer::Observer;
pub use priority_queue::PriorityQueue;
pub use queue::Queue;
pub use rw_mutex::RwMutex;
pub use session::Session;
pub use stm::{Isolation, Stm};
