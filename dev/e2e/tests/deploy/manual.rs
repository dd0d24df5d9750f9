//! The commands of the manual work, and print what its pages show.

mod docs;
mod envtest;
mod first_program;
pub(crate) mod go;
mod machines;
pub(crate) mod markdown;
