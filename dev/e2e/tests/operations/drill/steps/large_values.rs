//! Values that take space and time. They do not compress, and a step that writes them removes them again.

use crate::drill::client::DEFAULT;
use crate::drill::run::{Drill, until};

pub(super) const LARGE_VALUE_BYTES: usize = 256 << 10;
pub(super) const LARGE_KEYS: &str = "large/";

impl Drill {
    /// Writes this much, and compacts it away again.
    pub(super) fn grow_log(&mut self, bytes: usize) {
        self.write_large_values(bytes);
        self.delete_large_values();
    }

    pub(super) fn write_large_values(&mut self, bytes: usize) {
        let (value, mut members) = (self.draw_large_value(), self.reachable());
        for index in 0..bytes / LARGE_VALUE_BYTES {
            until("a large write", || {
                let key = format!("{LARGE_KEYS}{index}");
                let written = self.machines.client(members[0]).put(DEFAULT, &key, &value);
                written.inspect_err(|_| members.rotate_left(1))
            });
        }
    }

    /// It needs no put, so it works during the alarm NOSPACE.
    pub(super) fn delete_large_values(&self) {
        self.insist(&format!("del --prefix {LARGE_KEYS}"), &[]);
        let revision = self.ask("a read", |client| client.read(DEFAULT, LARGE_KEYS)).revision;
        self.insist(&format!("compact {revision}"), &["has been compacted"]);
    }

    pub(super) fn draw_large_value(&mut self) -> String {
        (0..LARGE_VALUE_BYTES).map(|_| self.rng.alphanumeric()).collect()
    }
}
