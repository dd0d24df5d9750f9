//! The time to count a range and to read a page of it.
//!
//! The time in the server is the latency of the request minus that of a get which finds nothing. The requests are
//! sent alternately, so that other load on the machine affects all of them.

use std::time::Instant;

use anyhow::{Result, ensure};
use metastore_proto::etcdserverpb::{RangeRequest, RangeResponse};

use crate::activity::{PAGE_KEYS, all_keys, revision};
use crate::client::{Connection, method};
use crate::latency::median;
use crate::loaded::Loaded;
use crate::report::{Report, Row, units};

/// The maximum time in the server to count all keys.
const COUNT_US_MAX: f64 = 20.0;
/// The distance of the past revision.
const REVISIONS_BACK: i64 = 1000;
/// The maximum ratio between the slowest and the fastest page.
const PAGE_RATIO_MAX: f64 = 1.2;
const TURNS: usize = 2000;
const PAGE_TURNS: usize = 300;

pub(super) async fn measure(loaded: &Loaded, report: &mut Report<'_>) -> Result<()> {
    let data = &loaded.data;
    let connection = Connection::open(loaded.server.address).await?;
    let now = revision(&connection, data).await?;
    let past = now - REVISIONS_BACK;

    let nothing = RangeRequest { key: "nothing".into(), ..RangeRequest::default() };
    let count = RangeRequest { count_only: true, ..all_keys(data) };
    let count_past = RangeRequest { revision: past, ..count.clone() };
    let keys = i64::try_from(data.keys)?;
    // Each revision so far has created one key.
    let requests = [(nothing, 0), (count, keys), (count_past, keys - REVISIONS_BACK)];
    let [nothing_us, count_us, past_us] = medians(&connection, &requests, TURNS).await?;
    for (what, us, is_shown) in [("now", count_us, true), ("1,000 revisions back", past_us, false)]
    {
        let what = format!("counting {keys} keys, {what}");
        let detail = format!("{us:.0} µs to the client, {nothing_us:.0} µs for an empty get");
        let row = Row::at_most(&what, us - nothing_us, COUNT_US_MAX, " µs", &detail);
        report.add(&row.shown_if(is_shown, units::time((us - nothing_us) / 1e6)))?;
    }

    let page = |first: u64| {
        let left = data.keys - first;
        let limit = i64::try_from(PAGE_KEYS).expect("small");
        let request = RangeRequest { key: data.key(first), limit, ..all_keys(data) };
        (request, i64::try_from(left).expect("fewer than 2^63 keys"))
    };
    let pages = [page(0), page(data.keys / 2), page(data.keys - PAGE_KEYS)];
    let us = medians(&connection, &pages, PAGE_TURNS).await?;
    let (most, least) =
        (us.into_iter().fold(0.0, f64::max), us.into_iter().fold(f64::MAX, f64::min));
    let detail = format!("start {:.0} µs, middle {:.0} µs, end {:.0} µs", us[0], us[1], us[2]);
    let what = format!("slowest to fastest page of {PAGE_KEYS} keys, in a list of {keys}");
    let row = Row::at_most(&what, most / least, PAGE_RATIO_MAX, "×", &detail);
    report.add(&row.shown(units::ratio(most / least)))?;
    Ok(())
}

/// The median latencies of these requests, each with its expected count.
async fn medians<const N: usize>(
    connection: &Connection,
    requests: &[(RangeRequest, i64); N],
    turns: usize,
) -> Result<[f64; N]> {
    let mut samples: [Vec<f64>; N] = std::array::from_fn(|_| Vec::with_capacity(turns));
    for _ in 0..turns {
        for ((request, count), samples) in requests.iter().zip(&mut samples) {
            let begin = Instant::now();
            let response: RangeResponse = connection.call(method::RANGE, request).await?;
            samples.push(begin.elapsed().as_secs_f64() * 1e6);
            ensure!(response.count == *count, "counted {}, expected {count}", response.count);
        }
    }
    Ok(samples.map(median))
}
