//! The tests of the programs `metastore` and `metastorectl` are in `tests/e2e`.
//!
//! This library is empty. It lets the package `metastore` pass its feature `rocksdb` on to them.
