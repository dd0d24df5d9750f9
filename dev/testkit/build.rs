//! Makes cargo set `OUT_DIR`, by which tests find the programs of the same build.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
}
