//! How much a client may send, and who waits when many send at once. The budgets themselves are in [`admission`].
//!
//! | file | job |
//! |---|---|
//! | [`memory_budget`] | charges requests and responses to their connection |
//! | `size` | the size of a request that counts for `--max-request-bytes` |
//! | `login_queue` | decides whose password is hashed next |

pub(crate) mod login_queue;
pub mod memory_budget;
pub(crate) mod size;
