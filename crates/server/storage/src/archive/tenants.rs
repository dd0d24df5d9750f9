//! Separates the data of tenants from the backups of `default`, and joins them again.
//!
//! A checkpoint with a catalog and no data of its tenants looks like a cluster whose tenants are empty. So such a backup has one
//! more row, which says that the data is elsewhere.

use std::collections::BTreeMap;
use std::sync::Arc;

use state::KeyspaceId;
use state::catalog::Catalog;
use state::engine::{Engine as _, EngineError, EngineView, Write};
use state::schema::Table;

use crate::joined_view::{HistoryTotals, JoinedView, Tenants, copy_rows, in_memory, put};

/// The key of that row in [`Table::Meta`]. No member has it in its state.
const WITHOUT_TENANTS: &[u8] = b"without-tenants";

/// The view of `default` with the catalog, and without the data of tenants.
///
/// # Errors
/// The rows cannot be read.
pub fn without_tenants(view: Arc<dyn EngineView>) -> Result<Arc<dyn EngineView>, EngineError> {
    if Catalog::read(&*view)?.tenants().next().is_none() {
        return Ok(view);
    }
    join(view, vec![put(Table::Meta, WITHOUT_TENANTS, b"")], Tenants::new())
}

/// Whether the data of the tenants in the catalog is in other backups.
///
/// # Errors
/// The rows cannot be read.
pub fn lacks_tenants(view: &dyn EngineView) -> Result<bool, EngineError> {
    Ok(view.get(Table::Meta, WITHOUT_TENANTS)?.is_some())
}

/// The whole cluster, from the backups of `default` and of its tenants.
///
/// # Errors
/// The rows cannot be read.
pub fn with_tenants(
    default: Arc<dyn EngineView>,
    tenants: BTreeMap<KeyspaceId, Arc<dyn EngineView>>,
) -> Result<Arc<dyn EngineView>, EngineError> {
    join(default, vec![Write::Delete(Table::Meta, WITHOUT_TENANTS.into())], tenants)
}

/// The cluster as if these tenants had been deleted: their clients get an error, and do not reach `default`.
///
/// # Errors
/// The rows cannot be read.
pub fn remove_tenants(
    view: Arc<dyn EngineView>,
    removed: &[KeyspaceId],
) -> Result<Arc<dyn EngineView>, EngineError> {
    let (mut catalog, mut changes) = (Catalog::read(&*view)?, Vec::new());
    for id in removed {
        catalog.remove(*id, &mut changes);
    }
    let kept = view.keyspaces().into_iter().filter(|id| !removed.contains(id));
    let tenants = kept.map(|id| (id, view.keyspace(id))).collect();
    join(view, changes, tenants)
}

fn join(
    history: Arc<dyn EngineView>,
    changes: Vec<Write>,
    tenants: Tenants,
) -> Result<Arc<dyn EngineView>, EngineError> {
    let mut writes = copy_rows(&*history)?;
    writes.extend(changes);
    let (totals, rows) = (HistoryTotals::of(&*history), in_memory(writes)?.view());
    Ok(Arc::new(JoinedView { history, totals, rows, tenants }))
}

#[test]
fn the_clients_of_a_removed_tenant_do_not_reach_default() {
    use prost::Message as _;
    use state::catalog::{Definition, Owner, Route, Settings, row_key};

    let tenant = |id, name: &str| {
        let settings = Settings { common_names: vec![name.to_owned()], ..Settings::default() };
        let definition =
            Definition { id, name: name.to_owned(), settings, ..Definition::default() };
        let row = put(Table::Keyspace, &row_key(KeyspaceId(id)), &definition.encode_to_vec());
        [row, Write::In(KeyspaceId(id), vec![put(Table::User, b"root", b"")])]
    };
    let engine = in_memory([tenant(1, "kept"), tenant(2, "removed")].concat()).expect("memory");
    let view = remove_tenants(engine.view(), &[KeyspaceId(2)]).expect("memory");
    assert_eq!(view.keyspaces(), [KeyspaceId(1)]);
    let catalog = Catalog::read(&*view).expect("sound rows");
    let owners = ["kept", "removed"].map(|name| catalog.owner(Route::CommonName(name)));
    assert_eq!(owners, [Owner::Keyspace(KeyspaceId(1)), Owner::Former]);
}
