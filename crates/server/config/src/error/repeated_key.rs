//! A key that stands twice in the same section of the configuration file. As in etcd, only the last one counts.

use std::fmt;

/// The first such key of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RepeatedKey {
    pub(crate) name: String,
    pub(crate) first_line: usize,
    pub(crate) second_line: usize,
}

impl fmt::Display for RepeatedKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let RepeatedKey { name, first_line, second_line } = self;
        write!(f, "key {name} stands twice in the configuration file, ")?;
        match first_line == second_line {
            false => write!(f, "on lines {first_line} and {second_line}")?,
            true => write!(f, "on line {second_line}")?,
        }
        write!(f, ", and only the last one counts")
    }
}
