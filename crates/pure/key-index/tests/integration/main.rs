//! The index through its public interface: a comparison with a naive model, and readers on other threads.

mod index_concurrent;
mod index_kept;
mod index_model;
