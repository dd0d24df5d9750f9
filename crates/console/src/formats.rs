//! Keys and values as text. These files know neither requests nor HTML.
//!
//! | file | job |
//! |---|---|
//! | [`escaped`] | keys that survive pages, forms and links |
//! | [`value`] | the views of a value, and its text for an edit |
//! | `document` | nested values as JSON or YAML |
//! | `kubernetes` | the objects that Kubernetes stores |

mod document;
pub(crate) mod escaped;
mod kubernetes;
pub(crate) mod value;
