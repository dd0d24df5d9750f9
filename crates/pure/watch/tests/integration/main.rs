//! Watching through the public interface: golden scripts, and a comparison with a naive client.

mod catch_up;
mod golden;
mod model;
mod reads;
mod unlisted;
mod world;
