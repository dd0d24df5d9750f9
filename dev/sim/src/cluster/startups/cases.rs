//! Fixed orders of faults, each with its right outcome. The seed chooses only the timing.

use fastrand::Rng;
use start_plan::{InitialState, Log, Remedy};

use super::machine::{Process, Room};
use super::site::Site;
use crate::checks::Violation;

/// Several elections, and the interval in which members publish their progress.
const WAIT_TICKS: u64 = 60;

/// The leader, and two followers.
type Roles = [usize; 3];
type Outcome = Result<(), Violation>;

/// # Errors
/// A case has the wrong outcome.
pub fn run_cases(seed: u64) -> Outcome {
    let outcomes = [
        play(seed, 3, a_needed_member_does_not_pause),
        play(seed, 3, a_member_without_room_keeps_up),
        play(seed, 3, a_transfer_ends_when_the_member_is_needed),
        play(seed, 3, a_damaged_leader_waits_for_a_successor),
        play(seed, 3, two_damaged_members_are_repaired),
        play(seed, 3, a_needed_member_blocks_no_other_repair),
        play(seed, 3, a_damaged_voter_exposes_an_old_copy),
        play(seed, 3, an_empty_member_cannot_be_forced),
        play(seed, 3, empty_members_wait_beside_a_restored_one),
        play(seed, 3, an_unwritable_mount_point_changes_nothing),
        play(seed, 3, lost_log_disks_do_not_end_in_an_empty_store),
        play(seed, 3, a_recovery_keeps_a_second_bootstrap_apart),
        play(seed, 5, a_new_member_ignores_one_that_was_restored_alone),
    ];

    let failures: Vec<_> = outcomes.into_iter().filter_map(Result::err).collect();
    require(failures.is_empty(), &failures.concat())
}

fn play<Case: Fn(&mut Site, Roles) -> Outcome>(seed: u64, voters: usize, case: Case) -> Outcome {
    let mut site = Site::new(voters, InitialState::New, Rng::with_seed(seed));
    site.create(true)?;
    site.write_some(20)?;
    site.backup = site.machines[0].running().map(|it| it.backup());

    let leader = site.leader()?.ok_or("there is no leader")?;
    let followers: Vec<_> = (0..voters).filter(|at| *at != leader).collect();
    case(&mut site, [leader, followers[0], followers[1]])
        .map_err(|what| format!("{}: {what}\n{site}", std::any::type_name::<Case>()))
}

fn a_needed_member_does_not_pause(site: &mut Site, [_, damaged, other]: Roles) -> Outcome {
    site.machines[other].end(Process::Off);
    site.pass(WAIT_TICKS)?;

    site.are_transfers_endless = true;
    site.volume(damaged).has_damaged_value = true;
    commits_every_write(site)
}

fn a_member_without_room_keeps_up(site: &mut Site, [_, damaged, other]: Roles) -> Outcome {
    site.machines[damaged].room = Room::TooLittle;
    site.volume(damaged).has_damaged_value = true;
    site.write_some(100)?;

    site.machines[other].end(Process::Off);
    site.pass(WAIT_TICKS)?;
    commits_every_write(site)?;
    site.follow_advice()
}

fn a_transfer_ends_when_the_member_is_needed(
    site: &mut Site,
    [_, damaged, other]: Roles,
) -> Outcome {
    site.keeps_logs = true;
    site.are_transfers_endless = true;
    site.volume(damaged).has_damaged_value = true;
    site.write_some(10)?;

    site.machines[other].end(Process::Off);
    site.pass(WAIT_TICKS)?;
    commits_every_write(site)
}

fn a_damaged_leader_waits_for_a_successor(
    site: &mut Site,
    [leader, stateless, other]: Roles,
) -> Outcome {
    // The repair limit keeps the member without a state from pausing.
    site.machines[other].wipe();
    heals_without_recovery(site)?;
    site.write_some(100)?;

    site.volume(stateless).is_rotten = true;
    site.machines[stateless].restart();
    site.pass(10)?;

    site.machines[other].end(Process::Off);
    site.pass(WAIT_TICKS)?;
    let term = |site: &Site| site.machines[leader].running().map(|it| it.status.term);
    let before = term(site);

    site.volume(leader).has_damaged_value = true;
    commits_every_write(site)?;
    require(term(site) == before, "it hands over to a member that cannot serve")
}

fn two_damaged_members_are_repaired(site: &mut Site, _: Roles) -> Outcome {
    // The leadership goes to the highest id among equals.
    site.volume(1).has_damaged_value = true;
    site.volume(2).has_damaged_value = true;
    heals_without_recovery(site)
}

fn a_needed_member_blocks_no_other_repair(site: &mut Site, [_, damaged, other]: Roles) -> Outcome {
    site.machines[damaged].room = Room::TooLittle;
    site.volume(damaged).has_damaged_value = true;
    site.pass(WAIT_TICKS)?;

    site.machines[other].wipe();
    heals_without_recovery(site)
}

fn a_damaged_voter_exposes_an_old_copy(site: &mut Site, [_, damaged, copied]: Roles) -> Outcome {
    let copy = site.copy(copied)?;
    site.write_some(100)?;
    site.machines[damaged].end(Process::Off);
    site.write_some(1)?;

    site.cut_power();
    site.volume(damaged).is_rotten = true;
    site.machines[copied].volume = Some(copy);
    site.machines[damaged].restart();
    site.machines[copied].restart();
    site.pass(WAIT_TICKS)?;
    require(site.volume(copied).member.directory.fence.is_some(), "the copy votes")
}

fn an_empty_member_cannot_be_forced(site: &mut Site, [emptied, ..]: Roles) -> Outcome {
    site.cut_power();
    site.machines[emptied].wipe();

    // Its supervisor starts it without the flag in between, so it bootstraps.
    for _ in 0..2 {
        site.machines[emptied].is_forced = true;
        site.machines[emptied].restart();
        site.pass(WAIT_TICKS)?;
    }

    site.start_all();
    heals_without_recovery(site)
}

fn empty_members_wait_beside_a_restored_one(
    site: &mut Site,
    [restored, one, other]: Roles,
) -> Outcome {
    site.cut_power();
    site.restore(restored)?;
    site.machines[restored].restart();
    site.pass(1)?;

    site.machines[one].wipe();
    site.machines[other].wipe();
    heals_without_recovery(site)
}

fn an_unwritable_mount_point_changes_nothing(
    site: &mut Site,
    [_, unmounted, other]: Roles,
) -> Outcome {
    site.machines[unmounted].restart();
    site.unmount(unmounted);
    site.pass(WAIT_TICKS)?;

    site.machines[other].end(Process::Off);
    site.mount(unmounted);
    site.pass(WAIT_TICKS)?;
    commits_every_write(site)
}

fn lost_log_disks_do_not_end_in_an_empty_store(site: &mut Site, all: Roles) -> Outcome {
    for at in all {
        site.machines[at].restart();
        site.volume(at).files.log = Log::Unmounted(String::new());
    }

    site.follow_advice()?;
    require(!site.volume(0).keys.is_empty(), "the store is empty")
}

fn a_recovery_keeps_a_second_bootstrap_apart(site: &mut Site, _: Roles) -> Outcome {
    // Both histories begin without term ids, so indexes and terms do not tell them apart.
    *site = Site::new(3, InitialState::New, site.rng.fork());
    site.keeps_logs = true;
    site.create(false)?;
    site.write_some(40)?;
    site.create(true)?;

    site.cut_power();
    site.machines[1].wipe();
    site.machines[2].wipe();
    site.pass(WAIT_TICKS)?;
    site.write_some(3)?;

    site.machines[0].restart();
    site.pass(WAIT_TICKS)?;
    site.follow_advice()?;
    let keys = |at: usize| site.machines[at].running().map(|it| it.keys());
    require(keys(0) == keys(1), "the members have different keys")
}

fn a_new_member_ignores_one_that_was_restored_alone(site: &mut Site, _: Roles) -> Outcome {
    // Its URL is the first.
    site.restore(0)?;
    site.machines[0].restart();
    site.pass(WAIT_TICKS)?;

    let replaced = if site.machines[1].leads() { 2 } else { 1 };
    require(site.replace(replaced, true)?, "the leader refuses")?;
    site.pass(WAIT_TICKS)?;
    require(site.serving()?.contains(&replaced), "the new member does not serve")
}

fn commits_every_write(site: &mut Site) -> Outcome {
    for _ in 0..WAIT_TICKS {
        let leader = site.leader()?.ok_or("no leader has a quorum")?;
        site.write_some(1)?;

        let key = site.key_count;
        require(site.volume(leader).keys.contains(&key), "a write waits")?;
    }
    Ok(())
}

fn heals_without_recovery(site: &mut Site) -> Outcome {
    site.follow_advice()?;
    require(!site.report.remedies.contains(&Remedy::StartOthers), "it needs a recovery")?;
    require(site.volume(0).keys.contains(&1), "the first write is lost")
}

fn require(holds: bool, otherwise: &str) -> Outcome {
    holds.then_some(()).ok_or_else(|| otherwise.to_owned())
}
