//! Tests of clusters, and of the tools that operate them.
//!
//! | module | what it tests |
//! |---|---|
//! | [`cluster`] | clusters under load, with faults |
//! | [`drill`] | seeded sequences of operations, mistakes and disasters |
//! | [`ctl`] | the command line |
//! | [`console`] | the web pages, in a browser |

mod cluster;
mod console;
mod ctl;
mod drill;
