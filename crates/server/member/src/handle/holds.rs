//! Registers what keeps old data.

use std::sync::Arc;

use admission::holds::{Held, Hold, Owner};
use state::Revision;
use state::engine::EngineView;

use super::MemberInfo;

impl MemberInfo {
    /// Makes a hold of the unsent part of a response. The sweep cannot pass `revision` meanwhile.
    pub fn keep_response<T: Send + 'static>(&self, revision: Option<Revision>, rest: T) -> Held<T> {
        self.admission.holds.keep(Hold { revision, ..self.hold(Owner::Client) }, rest)
    }

    /// Makes a hold of a view.
    pub fn keep_view(&self, owner: Owner, view: Arc<dyn EngineView>) -> Arc<dyn EngineView> {
        self.admission.holds.keep_view(self.hold(owner), view)
    }

    fn hold(&self, owner: Owner) -> Hold {
        // A snapshot of RocksDB keeps the data of all keyspaces.
        let size = match self.reader.keeps_values_resident() {
            true => self.inspect(|keyspace| keyspace.size),
            false => self.inspect_cluster(|cluster| cluster.size),
        };
        Hold { owner, keyspace: self.keyspace, revision: None, view_bytes: size.in_use_bytes }
    }
}
