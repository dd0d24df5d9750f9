//! The state machine through its public interface: golden scripts and comparisons with naive models.

mod checkpoints_of_members;
mod entry_buffers;
mod golden;
mod hash_vectors;
mod model;
mod permissions;
mod sweep_order;
mod tenants;
