//! Five exchanges between three members. `dev/sim/scripts` has their texts.

use fastrand::Rng;
use start_plan::InitialState;

use super::super::machine::{Process, name};
use super::Site;
use crate::checks::Violation;

/// Returns the text.
type Script = fn() -> Result<String, Violation>;

/// By their names.
pub const SCRIPTS: [(&str, Script); 5] = [
    ("election", || play(election)),
    ("forwarded-write", || play(forwarded_write)),
    ("snapshot", || play(snapshot)),
    ("repair", || play(repair)),
    ("recovery", || play(recovery)),
];

/// The leader, and the two followers.
type Roles = [usize; 3];

fn play(script: fn(&mut Site, Roles) -> Result<(), Violation>) -> Result<String, Violation> {
    let mut site = Site::new(3, InitialState::New, Rng::with_seed(1));
    site.create(true)?;
    site.write_some(1)?;
    site.pass(60)?;
    let leader = site.leader()?.ok_or("there is no leader")?;
    site.script = Some(vec![format!(
        "# {} leads. Heartbeats are left out, and a repeated message stands once.",
        name(leader)
    )]);
    script(&mut site, [0, 1, 2].map(|step| (leader + step) % 3))?;
    Ok(site.script.unwrap_or_default().join("\n") + "\n")
}

fn say(site: &mut Site, what: &str) {
    site.record(|| Some(format!("\n# {what}")));
}

fn heal(site: &mut Site) -> Result<(), Violation> {
    site.settle(Site::is_healthy)?.then_some(()).ok_or_else(|| site.to_string())
}

fn election(site: &mut Site, [leader, ..]: Roles) -> Result<(), Violation> {
    say(site, "The leader loses its power.");
    site.machines[leader].end(Process::Off);
    site.settle(|site| Ok(site.leader()?.is_some())).map(drop)
}

fn forwarded_write(site: &mut Site, [_, follower, _]: Roles) -> Result<(), Violation> {
    say(site, "A client writes at a follower.");
    site.write(follower)
}

fn snapshot(site: &mut Site, [_, follower, _]: Roles) -> Result<(), Violation> {
    site.machines[follower].end(Process::Off);
    let script = site.script.take();
    site.write_some(200)?;
    site.script = script;
    say(site, "A follower returns after 200 writes, which the log of the leader no longer has.");
    site.machines[follower].restart();
    heal(site)
}

fn repair(site: &mut Site, [_, follower, _]: Roles) -> Result<(), Violation> {
    say(site, "A follower starts with an empty volume.");
    site.machines[follower].wipe();
    heal(site)
}

fn recovery(site: &mut Site, [leader, emptied, _]: Roles) -> Result<(), Violation> {
    say(site, "The leader is lost, and a follower starts with an empty volume.");
    site.machines[leader].end(Process::Off);
    site.machines[emptied].wipe();
    site.pass(30)?;
    say(site, "The operator runs `recover`.");
    site.recover()?.map_err(|refusal| refusal.to_string())?;
    site.pass(10)
}
