//! What a keyspace has in memory besides the contents of the engine, as the applier counts it.

use std::ops::Add;

use crate::engine::SectionSize;
use crate::keyspace::Keyspace;
use crate::view::Reader;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Footprint {
    /// The memory of the index; 0 with the memory engine, whose records the index shares.
    pub index_bytes: u64,
    pub live_keys: u64,
    /// The keys that have a lease, and their lengths.
    pub leased_keys: SectionSize,
}

impl Footprint {
    pub(crate) fn of(keyspace: &Keyspace) -> Footprint {
        Footprint {
            index_bytes: keyspace.index.packed_bytes(),
            live_keys: keyspace.index.live_keys(),
            leased_keys: keyspace.leases.attached(),
        }
    }

    /// The sum over all keyspaces, as they are published. `reader` is that of `default`.
    pub fn of_all(reader: &Reader) -> Footprint {
        let of = |reader: &Reader| reader.inspect(|published| published.footprint);
        reader.tenants().values().map(of).fold(of(reader), Add::add)
    }
}

impl Add for Footprint {
    type Output = Footprint;

    fn add(self, other: Footprint) -> Footprint {
        let leased_keys = SectionSize {
            entries: self.leased_keys.entries + other.leased_keys.entries,
            bytes: self.leased_keys.bytes + other.leased_keys.bytes,
        };
        Footprint {
            index_bytes: self.index_bytes + other.index_bytes,
            live_keys: self.live_keys + other.live_keys,
            leased_keys,
        }
    }
}
