//! Conventions that the server and the command line share with each other and with etcd's tools.

pub mod console;
pub mod duration;
pub mod findings;
pub mod metrics;
mod prefix;
pub mod read_only;
pub mod signals;
mod size;
pub mod srv;
mod table;

pub use prefix::prefix_end;
pub use size::size;
pub use table::Table;

/// Parses a boolean as Go's `strconv.ParseBool` does.
pub fn parse_bool(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Some(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Some(false),
        _ => None,
    }
}
