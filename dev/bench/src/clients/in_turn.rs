//! The CPU time of lists and of a compaction on keys that were written in a regular order, which
//! suits etcd's pages. Each counts until the server is idle again.

use anyhow::{Context as _, Result};
use futures_util::FutureExt as _;
use workload::Values;

use super::stored::HISTORY_CLIENTS;
use super::{Figure, Options, THREE_MEMBERS, ratio_max};
use crate::deployment::Layout;
use crate::prefixes::{self, PREFIX_EVENTS, PREFIX_KEYS, PREFIXES, VALUE_BYTES};
use crate::process::Program;

pub(super) async fn measure(program: &Program, options: &Options) -> Result<Vec<Figure>> {
    let deployment = options.start(program, Layout { members: 1, ..THREE_MEMBERS }).await?;
    let connection = &deployment.endpoint(0).connect().await?;
    let count = options.sized(PREFIXES);

    let load = async {
        prefixes::load_in_turn(connection, count, &Values::like_objects(VALUE_BYTES)).await?;
        prefixes::overwrite_in_turn(connection, count, PREFIX_EVENTS, HISTORY_CLIENTS).await
    };
    let list_each = async {
        for prefix in 0..count {
            prefixes::list(connection, prefix, 1).await?;
        }
        Ok(())
    };
    let steps = [
        (
            format!("writing {} keys in turn, half of them twice", count * PREFIX_KEYS),
            load.boxed_local(),
        ),
        ("a list of all these keys".to_owned(), prefixes::list(connection, 0, count).boxed_local()),
        (format!("{count} lists of one prefix of them"), list_each.boxed_local()),
        ("their deletion".to_owned(), prefixes::delete_all(connection, count).boxed_local()),
        ("the compaction afterwards".to_owned(), prefixes::compact(connection).boxed_local()),
    ];

    let mut figures = Vec::new();
    for (what, step) in steps {
        let before = deployment.cpu_time()?;
        step.await.with_context(|| what.clone())?;
        options.settle(&deployment).await?;

        let cpu = deployment.cpu_time()? - before;
        figures.push(Figure::milliseconds(format!("{what}: CPU time"), cpu, ratio_max(0.8)));
    }
    Ok(figures)
}
