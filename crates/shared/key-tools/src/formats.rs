//! Keys and values as text for people. These files know neither HTML nor terminals.

pub mod document;
pub mod escaped;
pub mod kubernetes;
