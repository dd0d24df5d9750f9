//! Measures what a temporary member adds to a test: its start, the first write of a new client, and its drop.

#![allow(clippy::disallowed_methods, reason = "this program has threads of its own")]

use std::io::{Write as _, stdout};
use std::time::Instant;

use metastore::Member;

const ROUNDS: usize = 101;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let (mut starts, mut writes, mut drops) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..ROUNDS {
        let begun = Instant::now();
        let member = Member::temporary().await?;
        let started = Instant::now();
        let client = member.client().await?;
        client.put("greeting", "hello").await?;
        let written = Instant::now();
        drop(member);
        starts.push(started - begun);
        writes.push(written - started);
        drops.push(written.elapsed());
    }
    for (step, mut times) in [("start", starts), ("connect and put", writes), ("drop", drops)] {
        let first = times[0];
        times.sort();
        let (median, longest) = (times[ROUNDS / 2], times[ROUNDS - 1]);
        writeln!(
            stdout(),
            "{step}: first {first:.1?}, median {median:.1?}, longest {longest:.1?}"
        )?;
    }
    Ok(())
}
