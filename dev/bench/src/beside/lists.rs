//! The time to count a million keys and to list a tenth of them, as a stream and in pages.
//!
//! Each request is sent to the servers alternately. The client does not decode a list but checks its size.

use std::time::Instant;

use anyhow::{Result, ensure};
use metastore_proto::etcdserverpb::{RangeRequest, RangeResponse};

use super::Options;
use super::footprint::KEYS;
use crate::activity::{PAGE_KEYS, all_keys, list_pages};
use crate::client::{Connection, method};
use crate::comparison::{Comparison, Limit, Measured};
use crate::latency::median;
use crate::load::Data;
use crate::loaded::Loaded;
use crate::report::units;

const LIST_KEYS: u64 = KEYS / 10;
const COUNT: Limit = Limit::OfReference { memory: Some(0.05), rocksdb: Some(0.05) };
const COUNT_TURNS: u32 = 100;
const LIST_TURNS: u32 = 10;

#[derive(Clone, Copy, Debug)]
enum Request {
    Count,
    Streamed,
    Paginated,
}

/// One line per request and server.
pub(super) async fn measure(
    servers: &[Loaded],
    options: &Options,
    comparison: &mut Comparison<'_>,
) -> Result<()> {
    let mut readers = Vec::new();
    for loaded in servers {
        let connection = Connection::open(loaded.server.address).await?;
        readers.push((connection, loaded.data.clone()));
    }
    let (keys, list_keys) = (options.sized(KEYS), options.sized(LIST_KEYS));
    let list = format!("a list of {list_keys} keys");
    for (request, what) in [
        (Request::Count, format!("counting {keys} keys")),
        (Request::Streamed, format!("{list}, streamed")),
        (Request::Paginated, format!("{list}, in pages of {PAGE_KEYS}")),
    ] {
        let listed = if let Request::Count = request { keys } else { list_keys };
        let measured = alternate(request, listed, &readers).await?;
        let limit = if let Request::Count = request { COUNT } else { Limit::None };
        comparison.add(&what, limit, &measured)?;
    }
    Ok(())
}

async fn alternate(
    request: Request,
    keys: u64,
    readers: &[(Connection, Data)],
) -> Result<Vec<Measured>> {
    let turns = if let Request::Count = request { COUNT_TURNS } else { LIST_TURNS };
    let mut samples_ms = vec![Vec::new(); readers.len()];
    for turn in 0..=turns {
        for ((connection, data), samples_ms) in readers.iter().zip(&mut samples_ms) {
            let begin = Instant::now();
            read(request, connection, &data.with_keys(keys)).await?;
            // The first one fills caches and does not count.
            if turn > 0 {
                samples_ms.push(begin.elapsed().as_secs_f64() * 1e3);
            }
        }
    }
    let medians_ms = samples_ms.into_iter().map(median);
    let is_shown = !matches!(request, Request::Paginated);
    let measured = |ms: f64| Measured {
        value: ms,
        text: format!("{ms:.3} ms"),
        shown: is_shown.then(|| units::time(ms / 1e3)),
    };
    Ok(medians_ms.map(measured).collect())
}

async fn read(request: Request, connection: &Connection, data: &Data) -> Result<()> {
    let (all, mut bytes) = (all_keys(data), 0);
    match request {
        Request::Count => {
            let count = RangeRequest { count_only: true, ..all };
            let counted: RangeResponse = connection.call(method::RANGE, &count).await?;
            ensure!(counted.count == i64::try_from(data.keys)?, "counted {}", counted.count);
            return Ok(());
        }
        Request::Streamed => {
            let responses = connection.begin(method::RANGE_STREAM, &all, true).await?;
            responses.drain(&mut bytes).await?;
        }
        Request::Paginated => list_pages(connection, data, &mut bytes).await?,
    }
    ensure!(bytes > data.bytes(), "{bytes} bytes came, and the values alone are {}", data.bytes());
    Ok(())
}
