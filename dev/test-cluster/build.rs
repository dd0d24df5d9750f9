//! Makes cargo set `OUT_DIR`, by which tests of the documentation find the server.

fn main() {}
