//! The state machine through its public interface: golden scripts and comparisons with naive models.

mod checkpoints_of_members;
mod golden;
mod hash_vectors;
mod index_concurrent;
mod index_model;
mod model;
mod permissions;
mod tenants;
