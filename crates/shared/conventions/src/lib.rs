//! Conventions that the server and the command line share with each other and with etcd's tools.

pub mod console;
mod cookies;
pub mod dns;
pub mod duration;
mod hash;
mod prefix;
pub mod progress;
pub mod read_only;
pub mod signals;
mod size;
pub mod srv;
mod table;
pub mod text_file;

pub use cookies::cookies;
pub use hash::{sha1, sha256};
pub use prefix::prefix_end;
pub use size::{EXPECTED_SIZE, parse_size, size};
pub use table::Table;

/// Above this share of the memory that the data may use, the log and `explain` warn. It is low, because the remedy needs a restart of
/// each member.
pub const DATA_MEMORY_PERCENT: u64 = 60;

/// Parses a boolean as Go's `strconv.ParseBool` does.
pub fn parse_bool(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Some(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Some(false),
        _ => None,
    }
}
