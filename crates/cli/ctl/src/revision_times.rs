//! Asks the members when revisions were written. Only MetaStore knows that.

use std::time::{Duration, SystemTime};

use ctl_core::cluster::Context;
use ctl_core::failure::Failure;

use crate::http;

/// The revisions of one request, whose URL must stay short.
const REVISIONS_PER_REQUEST: usize = 200;

/// Each attempt allows for a slower response.
const ATTEMPTS_MAX: usize = 5;

/// Reads `--time`.
pub(crate) fn parse_time(text: &str) -> Result<SystemTime, String> {
    let now = SystemTime::now();
    match key_tools::time::parse(text, now) {
        Some(time) if time <= now => Ok(time),
        Some(_) => Err(format!("that is in the future: it is {} now", key_tools::time::text(now))),
        None => Err("write an age such as 5m, or a time such as 2030-01-31T12:00:00Z".to_owned()),
    }
}

/// The newest revision this long ago.
pub(crate) async fn revision_at(context: &Context, ago: Duration) -> Result<i64, Failure> {
    first_known(context, async |endpoint| ask(context, endpoint, ago.as_secs()).await).await
}

/// The newest revision at `time`, or a little earlier. A later one could contain the mistake that is to be undone.
pub(crate) async fn revision_before(context: &Context, time: SystemTime) -> Result<i64, Failure> {
    let age = || time.elapsed().unwrap_or_default();
    let ask_in_time = async |endpoint: &str| {
        // The member counts back from the moment at which it gets the request, which may be as late as its response.
        let mut margin = Duration::ZERO;
        for _ in 0..ATTEMPTS_MAX {
            let asked = age();
            let seconds = (asked + margin).as_secs() + 1;
            let revision = ask(context, endpoint, seconds).await?;
            if age() <= Duration::from_secs(seconds) {
                return Ok(revision);
            }
            margin += age().saturating_sub(asked) * 2;
        }
        Err(Failure::error(format!(
            "{endpoint} responds too slowly to tell the revision of a time"
        )))
    };
    first_known(context, ask_in_time).await
}

async fn ask(context: &Context, endpoint: &str, seconds_ago: u64) -> Result<i64, Failure> {
    let text = http::fetch(context, endpoint, &format!("/revision/{seconds_ago}")).await?;
    text.trim().parse().map_err(|_| Failure::error(format!("{endpoint} answered {text:?}")))
}

async fn first_known(
    context: &Context,
    ask: impl AsyncFn(&str) -> Result<i64, Failure>,
) -> Result<i64, Failure> {
    let mut first = None;
    // A member that was started again does not know it, but the others do.
    for of_cluster in [false, true] {
        let Ok(endpoints) = context.endpoints(of_cluster).await else { break };
        for endpoint in endpoints {
            match ask(&endpoint).await {
                Ok(revision) => return Ok(revision),
                Err(failure) => first = first.or(Some(failure)),
            }
        }
    }
    let failure = first.unwrap_or_else(|| Failure::arguments("no endpoint"));
    Err(failure.advise("`changes` and `history KEY` print revisions, for `--rev`."))
}

/// For each revision, a time shortly before it was written, if one of the endpoints knows it.
pub(crate) async fn times_of(context: &Context, revisions: &[i64]) -> Vec<Option<SystemTime>> {
    let mut times = vec![None; revisions.len()];
    for endpoint in &context.options.endpoints {
        let parts =
            revisions.chunks(REVISIONS_PER_REQUEST).zip(times.chunks_mut(REVISIONS_PER_REQUEST));
        for (revisions, times) in parts.filter(|(_, times)| times.contains(&None)) {
            let list: Vec<String> = revisions.iter().map(i64::to_string).collect();
            let (path, asked) = (format!("/revision/ages/{}", list.join(",")), SystemTime::now());
            let Ok(page) = http::fetch(context, endpoint, &path).await else { break };
            let ages_ms: Vec<Option<u64>> = serde_json::from_str(&page).unwrap_or_default();
            for (time, age_ms) in times.iter_mut().zip(ages_ms) {
                *time = time.or(age_ms.and_then(|ms| asked.checked_sub(Duration::from_millis(ms))));
            }
        }
    }
    times
}
