//! Completes the replies to commands on the calling thread.

use std::sync::Arc;

use crate::State;
use crate::apply::CommandReply;
use crate::engine::EngineError;
use crate::gaps::KeyValues as _;
use crate::mvcc::collector::Collector;
use crate::unread::UnreadRange;
use crate::view::ReadBudget;

impl CommandReply {
    /// Completes the result of a published command, as a member does for a large response.
    ///
    /// # Errors
    /// The engine failed, or the data is unloaded.
    pub fn read_values(&mut self) -> Result<(), EngineError> {
        let Some(mut unread) = self.unread.take() else { return Ok(()) };
        let Ok(outcome) = &mut self.result else { return Ok(()) };

        if let Some(ranges) = &unread.ranges {
            let budget = Arc::new(ReadBudget::until_cancelled());
            unread.view = ranges.read(outcome, budget, &mut Collector::new(0, &mut |_| true))?;
        }
        outcome.read_from(&*unread.view)
    }

    /// The same in the middle of a turn of `state`.
    ///
    /// # Errors
    /// The engine failed.
    pub fn read_unpublished(&mut self, state: &State) -> Result<(), EngineError> {
        if let Some(ranges) = self.unread.as_mut().and_then(|unread| unread.ranges.take())
            && let Ok(outcome) = &mut self.result
        {
            let ids = state.reader().tenants();
            let tenants = ids.keys().filter_map(|id| Some(state.tenant(*id)?.keyspace()));
            let mut keyspaces = tenants.chain([&state.default]);
            let keyspace = keyspaces.find(|it| it.index.reader().owns(&ranges.hold));

            let keys_at = |it: &UnreadRange| Some(Box::new(keyspace?.writer_keys(it.last)) as _);
            ranges.read_in(outcome, &keys_at, &mut Collector::unlimited())?;
        }
        self.read_values()
    }
}
