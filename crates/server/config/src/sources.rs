//! Where settings come from: the command line, the environment, and a YAML file.
//!
//! Each source finds the flag for a name, and parses its value. What a value means is decided in [`crate::sections`].

pub(crate) mod arguments;
pub(crate) mod beside_file;
pub(crate) mod environment;
pub(crate) mod file;
mod yaml;
