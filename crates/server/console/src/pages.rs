//! The pages, with one file for each, and the parts that they share.
//!
//! | files | job |
//! |---|---|
//! | [`overview`], `findings`, `charts`, `upkeep`, [`operations`], [`clients`], [`keyspaces`] | the cluster |
//! | [`keys`], [`key`], [`edit`], [`watch`], [`leases`], `holders`, [`download`] | the data |
//! | [`changes`], [`history`], [`restore`], `store` | undo, by the code of the crate `key-tools` |
//! | [`users`], [`login`] | users and roles |
//! | [`confirm`], `action`, `deletion` | the changes that need a confirmation |
//! | [`manual`] | the pages of the manual that findings link to |
//! | [`error_page`] | the page for a problem |
//! | `layout`, `identity`, `menu`, `table`, `command`, `diff`, `listing`, `members` | the shared parts: the frame, its cluster and member, its menu, tables, the equivalent command, differences, lists of keys, the table of members |

mod action;
pub(crate) mod changes;
mod charts;
pub(crate) mod clients;
mod command;
pub(crate) mod confirm;
mod deletion;
mod diff;
pub(crate) mod download;
pub(crate) mod edit;
pub(crate) mod error_page;
mod findings;
pub(crate) mod history;
mod holders;
mod identity;
pub(crate) mod key;
pub(crate) mod keys;
pub(crate) mod keyspaces;
mod layout;
pub(crate) mod leases;
mod listing;
pub(crate) mod login;
pub(crate) mod manual;
mod members;
mod menu;
pub(crate) mod operations;
pub(crate) mod overview;
pub(crate) mod restore;
mod store;
mod table;
mod upkeep;
pub(crate) mod users;
pub(crate) mod watch;
