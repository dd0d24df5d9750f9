//! Formats an error with all its causes on one line.

use std::error::Error;
use std::iter::successors;

pub(crate) fn chain(error: &dyn Error) -> String {
    let errors = successors(Some(error), |&error| error.source());
    errors.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}
