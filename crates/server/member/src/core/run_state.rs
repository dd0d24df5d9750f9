//! Whether the core task goes on, and which of several reasons to end counts.

use crate::error::CoreError;

/// Each state overrules the states above it.
#[derive(Debug)]
pub(super) enum RunState {
    Running,
    /// The task ends when its log is durable.
    Stopping,
    /// The task ends after one more turn.
    Aborted,
    /// The task ends after one more turn, and reports the removal of the member.
    Removed,
    /// The task takes no further turn.
    Failed(CoreError),
}

impl RunState {
    /// Enters `next` if it overrules this state. Of two failures, the first counts.
    pub(super) fn advance(&mut self, next: RunState) {
        if next.rank() > self.rank() {
            *self = next;
        }
    }

    /// A failure of the log overrules even an earlier failure.
    pub(super) fn fail_log(&mut self, error: CoreError) {
        *self = RunState::Failed(error);
    }

    /// Returns the error of a failed task, which then counts as aborted.
    pub(super) fn take_failure(&mut self) -> Result<(), CoreError> {
        match std::mem::replace(self, RunState::Aborted) {
            RunState::Failed(error) => return Err(error),
            other => *self = other,
        }
        Ok(())
    }

    fn rank(&self) -> u8 {
        match self {
            RunState::Running => 0,
            RunState::Stopping => 1,
            RunState::Aborted => 2,
            RunState::Removed => 3,
            RunState::Failed(_) => 4,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::mem::discriminant;

    use super::*;

    #[test]
    fn the_stronger_reason_counts_in_either_order() {
        let rising: [fn() -> RunState; 5] = [
            || RunState::Running,
            || RunState::Stopping,
            || RunState::Aborted,
            || RunState::Removed,
            || RunState::Failed(CoreError::ApplierPanicked),
        ];

        for first in 0..rising.len() {
            for second in 0..rising.len() {
                let mut state = rising[first]();
                state.advance(rising[second]());

                let expected = rising[first.max(second)]();
                match state.take_failure() {
                    Ok(()) => assert_eq!(discriminant(&state), discriminant(&expected)),
                    Err(_) => assert!(matches!(expected, RunState::Failed(_))),
                }
            }
        }
    }

    #[test]
    fn the_first_failure_counts_unless_the_log_fails() {
        let later = || CoreError::BootstrappedAgain(Vec::new());
        let mut state = RunState::Failed(CoreError::ApplierPanicked);

        state.advance(RunState::Failed(later()));
        assert!(matches!(state, RunState::Failed(CoreError::ApplierPanicked)));

        state.fail_log(later());
        assert!(matches!(state.take_failure(), Err(CoreError::BootstrappedAgain(_))));
    }
}
