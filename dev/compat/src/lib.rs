//! Compares MetaStore with etcd: sends the same random requests to both servers and compares every field
//! of every answer.
//!
//! ```text
//! Generator ─▶ Step ─▶ Driver ─┬─▶ etcd ──────▶ Answer ─▶ normalise ─┐
//!     ▲                        └─▶ metastore ─▶ Answer ─▶ normalise ─┴─▶ compare ─▶ explained?
//!     └──────── KnownState ◀─── etcd's answers                                         │ no
//!                                                                                      ▼
//!                                        shortest steps, differences, seed ◀─ Report ◀─ Finding
//! ```
//!
//! In reading order: [`step`] (actions), [`generate`] (random requests), [`driver`] (sends and compares),
//! [`answer`] (comparison of fields), [`explained`] (accepted differences), [`run`] (whole runs),
//! [`scenario`] (comparisons that need time), [`surface`] (coverage of etcd's API), [`fault`] (tests of the
//! comparison itself). [`conformance`] is separate: it runs etcd's own end-to-end tests. Both can run in a
//! keyspace, while [`neighbors`] keeps others busy.
//!
//! ```
//! use compat::generate::{Generator, Profile};
//! use compat::known_state::KnownState;
//! let state = KnownState::new();
//! let mut one = Generator::new(7, Profile::of(7));
//! let mut other = Generator::new(7, Profile::of(7));
//! // A seed determines a run.
//! assert_eq!(one.step(&state), other.step(&state));
//! ```
//!
//! What it does not do: it does not know what a correct answer is. etcd's answer is the correct one.

pub mod answer;
pub mod conformance;
pub mod coverage;
pub mod driver;
pub mod explained;
pub mod fault;
pub mod generate;
mod ids;
pub mod known_state;
pub mod neighbors;
mod normalise;
pub mod process;
pub mod run;
pub mod scenario;
pub mod schema;
pub mod step;
pub mod surface;
mod ties;
mod watching;

// The dependency only selects the features of libraries.
use features_shell as _;
