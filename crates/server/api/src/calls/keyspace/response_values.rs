//! Reads the values that the response to a write still lacks; see [`state::unread`].

use admission::holds::Owner;
use futures_util::future::BoxFuture;
use state::outcome::Outcome;
use state::unread::UnreadValues;
use state::view::ReadBudget;

use crate::{EtcdError, KeyspaceApi, Reply, Result, WHOLE_LIST_BYTES};

/// So many values are taken from the engine's caches on the thread of the connection. That costs less than waking a reader.
const INLINE_VALUES_MAX: usize = 8;

impl KeyspaceApi {
    /// Completes the reply to a command that has taken effect. So each failure becomes a timeout: after another error, the
    /// client could conclude that nothing has changed.
    pub(crate) fn read_response_values(
        &self,
        reply: Reply<Outcome>,
        unread: UnreadValues,
    ) -> BoxFuture<'_, Result<Reply<Outcome>>> {
        Box::pin(async move {
            let Reply { header, outcome } = reply;
            let outcome = self.fill_gaps(outcome, unread).await.map_err(|_| EtcdError::Timeout)?;
            Ok(Reply { header, outcome })
        })
    }

    async fn fill_gaps(&self, mut outcome: Outcome, mut unread: UnreadValues) -> Result<Outcome> {
        let is_large = unread.wire_bytes() > WHOLE_LIST_BYTES as u64;
        if !is_large
            && unread.count() <= INLINE_VALUES_MAX
            && unread.read(&mut outcome, &ReadBudget::small(INLINE_VALUES_MAX)).is_ok()
        {
            return Ok(outcome);
        }
        // The adapter reserves the memory again while it sends the response.
        let _memory = is_large.then(|| self.hold_answer(unread.wire_bytes())).transpose()?;
        unread.view = self.store.keep_view(Owner::Client, unread.view);
        let readers = &self.shared.readers;
        Ok(readers
            .run(move |budget| unread.read(&mut outcome, &budget).map(|()| outcome))
            .await??)
    }
}
