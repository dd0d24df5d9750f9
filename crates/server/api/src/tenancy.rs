//! Which keyspace a request reaches.
//!
//! | file | job |
//! |---|---|
//! | `routing` | finds the keyspace by port, server name, certificate or header |
//! | `keyspace_settings` | checks the name, the routes and the limits that an operator gives a keyspace |

pub(crate) mod keyspace_settings;
pub(crate) mod routing;
