//! The keys and values. A key is computed from its number, so the client's memory does not grow with them.
//!
//! ```text
//! k/00000000000000000000000000000000000000000012345f0c9a7be41d2863
//!   └─ the number ───────────────────────────────┘└─ random ─────┘
//! ```
//!
//! Without the random end, neighbors would differ in one byte, which flatters an index that compresses prefixes.

use std::fmt;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};

use bytes::Bytes;
use clap::value_parser;
use metastore_proto::etcdserverpb::{PutRequest, RangeRequest};
use workload::Values;

use crate::load::Data;

const KEY_BYTES: usize = 64;
/// Below the prime of [`Data::scattered`], so that it visits every key.
const KEYS_MAX: u64 = 2_000_000_000;
/// Leaves space for the prefix and the number.
const RANDOM_BYTES_MAX: i64 = 52;

#[derive(clap::Args, Clone, Copy, Debug)]
pub(super) struct Shape {
    /// The number of keys. Each has 64 bytes
    #[arg(long, default_value_t = 5_000_000, value_parser = value_parser!(u64).range(1..=KEYS_MAX))]
    keys: u64,
    /// Random hexadecimal digits at the end of each key
    #[arg(long, default_value_t = 16, value_parser = value_parser!(u8).range(..=RANDOM_BYTES_MAX))]
    random_key_bytes: u8,
    /// Loads the keys in a scattered order instead of the ascending one
    #[arg(long)]
    scattered: bool,
    /// Bytes of a value
    #[arg(long, default_value_t = 256, value_parser = value_parser!(u32).range(8..=1_000_000))]
    value_bytes: u32,
    /// Values are random bytes, instead of text that compresses to half its size
    #[arg(long)]
    incompressible: bool,
}

impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Shape { keys, random_key_bytes, value_bytes, .. } = self;
        let order = if self.scattered { "scattered" } else { "ascending" };
        let values = if self.incompressible { "do not compress" } else { "compress to half" };
        write!(f, "{keys} keys of {KEY_BYTES} B that end in {random_key_bytes} random digits, ")?;
        write!(f, "in {order} order, with values of {value_bytes} B that {values}")
    }
}

#[derive(Clone)]
pub(super) struct Keys {
    shape: Shape,
    /// Its keys lack the random end.
    numbered: Data,
    values: Values,
}

impl Keys {
    pub(super) fn new(shape: Shape) -> Keys {
        let values = match shape.incompressible {
            true => Values::incompressible(shape.value_bytes as usize),
            false => Values::like_objects(shape.value_bytes as usize),
        };
        let numbered_bytes = KEY_BYTES - usize::from(shape.random_key_bytes);
        Keys { shape, numbered: Data::new(shape.keys, numbered_bytes, values.clone()), values }
    }

    pub(super) fn count(&self) -> u64 {
        self.shape.keys
    }

    pub(super) fn count_all() -> RangeRequest {
        let (key, range_end) = ("k/".into(), "k0".into());
        RangeRequest { key, range_end, count_only: true, ..RangeRequest::default() }
    }

    /// The put at this position of the load.
    pub(super) fn first_put(&self, position: u64) -> PutRequest {
        self.put(if self.shape.scattered { self.numbered.scattered(position) } else { position })
    }

    pub(super) fn random_put(&self, turn: u64) -> PutRequest {
        self.put(random(("put", turn)) % self.count())
    }

    pub(super) fn random_get(&self, turn: u64) -> RangeRequest {
        let key = self.key(random(("get", turn)) % self.count());
        RangeRequest { key, ..RangeRequest::default() }
    }

    fn put(&self, number: u64) -> PutRequest {
        PutRequest { key: self.key(number), value: self.values.next(), ..PutRequest::default() }
    }

    fn key(&self, number: u64) -> Bytes {
        let mut key = Vec::with_capacity(KEY_BYTES);
        key.extend_from_slice(&self.numbered.key(number));
        let bytes = (0_u8..).flat_map(|part| random((number, part)).to_le_bytes());
        let digits = bytes.map(|byte| b"0123456789abcdef"[usize::from(byte % 16)]);
        key.extend(digits.take(self.shape.random_key_bytes.into()));
        key.into()
    }
}

/// The same in each run.
fn random(seed: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(seed)
}

#[test]
fn both_orders_load_the_same_keys_and_random_requests_find_them() {
    for random_key_bytes in [0, 16, 52] {
        let shape = Shape {
            keys: 100,
            random_key_bytes,
            scattered: false,
            value_bytes: 8,
            incompressible: true,
        };
        let loaded = |keys: &Keys| Vec::from_iter((0..100).map(|at| keys.first_put(at).key));
        let keys = Keys::new(Shape { scattered: true, ..shape });
        let (ascending, mut scattered) = (loaded(&Keys::new(shape)), loaded(&keys));
        assert_ne!(scattered, ascending);
        scattered.sort();
        scattered.dedup();
        assert_eq!(scattered, ascending);
        assert!(ascending.iter().all(|key| key.len() == KEY_BYTES));
        assert!(ascending.contains(&keys.random_get(u64::MAX).key));
        assert!(ascending.contains(&keys.random_put(u64::MAX).key));
    }
}
