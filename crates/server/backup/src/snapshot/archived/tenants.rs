//! Opens the backups of the tenants of a cluster. One that cannot be restored is never left out unless the operator says so.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Result, bail};
use state::catalog::{Catalog, Definition};
use state::engine::EngineView;
use state::{ClusterId, KeyspaceId};
use storage::archive::{Moment, Plan, PlanError};
use storage::restore::Progress;

use super::contents::Contents;
use super::reading::Reading;
use super::selection::Selection;
use super::{newest, warn_of_branches};
use crate::snapshot::opened::Opened;

/// Failed tenants after which a restore gives up. More probably have a common cause, such as a store that does not respond.
const FAILURES_MAX: usize = 10;

pub(super) struct Tenants<'a> {
    pub(super) cluster: ClusterId,
    pub(super) contents: &'a Contents,
    pub(super) selection: &'a Selection,
    pub(super) moment: Moment,
}

impl Tenants<'_> {
    /// Reads and checks the tenants in the catalog of `default`. An error names several, so that one more attempt is enough.
    pub(super) fn open(
        &self,
        default: &mut Opened,
        reading: &mut Reading<'_>,
        report: &mut dyn FnMut(Progress),
    ) -> Result<BTreeMap<KeyspaceId, Arc<dyn EngineView>>> {
        let catalog = Catalog::read(&*default.view())?;
        let (mut views, mut failures) = (BTreeMap::new(), Vec::new());
        let mut skipped = default.skipped.clone();
        for tenant in catalog.tenants().filter(|tenant| !tenant.is_restoring) {
            if failures.len() == FAILURES_MAX {
                failures.push("the remaining keyspaces were not checked".to_owned());
                break;
            }
            match self.open_tenant(tenant, default, reading, report) {
                Ok(view) => views.extend(view.map(|view| (tenant.keyspace_id(), view))),
                Err(error) => {
                    failures.push(format!("{error:#}"));
                    skipped.push(tenant.name.clone());
                }
            }
        }
        if !failures.is_empty() {
            let (failures, skipped) = (failures.join("\n"), skipped.join(","));
            bail!("{failures}\nTo restore the other keyspaces, use --skip-keyspace {skipped}");
        }
        Ok(views)
    }

    /// `None` if it has had no backup yet.
    fn open_tenant(
        &self,
        tenant: &Definition,
        default: &mut Opened,
        reading: &mut Reading<'_>,
        report: &mut dyn FnMut(Progress),
    ) -> Result<Option<Arc<dyn EngineView>>> {
        let (id, name, directory) =
            (tenant.keyspace_id(), &tenant.name, tenant.cluster_id(self.cluster));
        let with_name = |error: anyhow::Error| error.context(format!("keyspace {name}"));
        let backups = reading.list_tenant(directory, name).map_err(with_name)?;
        default.newest.extend(newest(&backups).map(|newest| (id, newest)));
        let has_predecessor = || {
            self.contents.tenants_of(self.cluster).any(|label| label.name == *name && label.id < id)
        };
        let has_label = || {
            self.contents
                .tenants_of(self.cluster)
                .any(|it| it.directory() == directory && it.name == *name)
        };
        let selected =
            self.selection.filter_or_warn(name, directory, &backups, |text| default.warn(&text))?;
        let plan = match Plan::new(&selected, self.moment) {
            // Its earlier backups may have expired.
            Err(PlanError::TooEarly) => bail!(
                "keyspace {name} has only later backups: choose a later --time from `metastore snapshot list`"
            ),
            Err(PlanError::Empty) if has_predecessor() => bail!(
                "keyspace {name} was replaced, and has no backup since: choose a --time before that from `metastore snapshot list`"
            ),
            // The label is written with the first backup. Restored empty, the tenant would have no authentication.
            Err(PlanError::Empty) if backups.is_empty() && has_label() => {
                bail!("keyspace {name} has a directory in the store, but no backup in it")
            }
            // It was created a moment before the end, and must not prevent the restore of all others.
            Err(PlanError::Empty) if backups.is_empty() => {
                default.warn(&format!(
                    "keyspace {name} has no backup from before this time: it is empty, and has no users"
                ));
                default.missing.push(name.clone());
                return Ok(None);
            }
            plan => plan.map_err(|error| with_name(error.into()))?,
        };
        warn_of_branches(default, name, &backups, &plan);
        let opened = reading.open(directory, &plan, report).map_err(with_name)?;
        default.tenant_times.extend(opened.as_of.map(|time| (id, time)));
        Ok(Some(opened.view()))
    }
}
