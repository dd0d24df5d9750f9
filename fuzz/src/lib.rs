//! The fuzz targets, and the code that converts fuzzed bytes into their inputs.
//!
//! ```text
//! libFuzzer ──▶ bytes ──▶ targets/<target>.rs ──▶ public functions of the crates ──▶ no panic, and
//!    ▲                        ▲                                                       valid results
//!    └── coverage             └── fuzz/corpus/<target>
//! ```
//!
//! | target | tests | with |
//! |---|---|---|
//! | `log` | `replication::wal::replay`, then `Consensus::open` | segments with correct checksums |
//! | `snapshot` | `state::checkpoint::restore`, then `State::open` | a stream with correct checksums |
//! | `commands` | `state::command::decode_batch`, then `State::apply_entry` | batches |
//! | `requests` | `api`'s checks and conversions, then `State::apply_entry` | protobuf messages |
//! | `authority` | `frontend::listen::authority` | frames of HTTP/2 |
//! | `planted` | the fuzzer itself | a panic that it has to find |
//!
//! `replication/tests/integration/recovery.rs` tests damage that a checksum finds. Here the checksums are corrected first, so
//! that the code after the check is reached.
//!
//! `cargo xtask fuzz <target>` runs a target. `make test-full` replays each corpus, and `make test-all` searches for a few seconds.

pub mod log;
pub mod snapshot;
pub mod store;
pub mod targets;
