//! Keys, values and the manual as text. These files know neither requests nor HTML.
//!
//! | file | job |
//! |---|---|
//! | [`escaped`] | keys that survive pages, forms and links |
//! | [`value`] | the views of a value, and its text for an edit |
//! | [`difference`] | the lines in which two values differ |
//! | [`secret`] | Kubernetes' Secrets without their contents |
//! | [`markdown`] | the pages of the manual |
//! | [`sentence`] | the commands and paths in a finding |
//!
//! [`key_tools::formats`] decodes the objects of Kubernetes, and writes JSON and YAML.

pub(crate) mod difference;
pub(crate) mod escaped;
pub(crate) mod markdown;
pub(crate) mod secret;
pub(crate) mod sentence;
pub(crate) mod value;
