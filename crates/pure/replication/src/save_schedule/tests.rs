//! When the state is saved.

use super::*;

const LOG_BYTES_MIN: u64 = 100;
const SNAPSHOT: SaveKind = SaveKind::Snapshot { log_bytes_min: LOG_BYTES_MIN };
const GARBAGE_BYTES_MAX: u64 = 50;
const AMPLE_BYTES: u64 = 1 << 40;

fn flush(unflushed_deletions: u64, garbage_bytes: u64) -> SaveKind {
    SaveKind::Flush {
        log_bytes_min: LOG_BYTES_MIN,
        unflushed_deletions,
        garbage_bytes,
        garbage_bytes_max: GARBAGE_BYTES_MAX,
    }
}

/// 100 bytes of data, which nobody sweeps.
fn inputs(kind: SaveKind) -> SaveInputs {
    SaveInputs { kind, data_bytes: 100, garbage: Garbage::None, is_requested: false }
}

/// The same data. The room is `free_bytes` less 110.
fn disk(free_bytes: u64) -> DiskReading {
    DiskReading {
        data_bytes: 100,
        free_bytes,
        log_free_bytes: free_bytes,
        margin_bytes: 10,
        save_bytes: 100,
        ..DiskReading::default()
    }
}

fn after_log(log_bytes: u64) -> SavePlanner {
    let mut planner = SavePlanner::new(100);
    planner.count_log(log_bytes);
    planner
}

/// The save has taken the first second.
fn after_failure(is_released: bool) -> SavePlanner {
    let mut planner = after_log(200);
    planner.begin_save(0, disk(AMPLE_BYTES), 0);
    if is_released {
        planner.release_view();
    }
    planner.finish(1_000, false);
    planner
}

/// The pause grows by the time that the job has taken.
const RETRY_MS: u64 = 1_000 + RETRY_PAUSE_MS + 1_000;

fn saves(planner: &SavePlanner, now_ms: u64, inputs: SaveInputs) -> bool {
    planner.plan(now_ms, &inputs) == Some(Step::Save)
}

#[test]
fn a_save_is_due_after_as_much_log_as_its_kind_needs() {
    for (kind, saved_bytes, data_bytes, due_bytes) in [
        (SNAPSHOT, 0, 5_000, LOG_BYTES_MIN),
        (SNAPSHOT, 300, 5_000, 600),
        (SNAPSHOT, 5_000, 300, 600),
        (flush(UNFLUSHED_DELETIONS_MAX - 1, GARBAGE_BYTES_MAX - 1), 5_000, 5_000, LOG_BYTES_MIN),
    ] {
        let inputs = SaveInputs { data_bytes, ..inputs(kind) };
        let mut planner = SavePlanner::new(saved_bytes);

        planner.count_log(due_bytes - 1);
        assert!(!saves(&planner, 0, inputs), "{inputs:?}");

        planner.count_log(1);
        assert!(saves(&planner, 0, inputs), "{inputs:?}");
    }
    assert!(!saves(&after_log(AMPLE_BYTES), 0, inputs(SaveKind::Never)));
}

#[test]
fn the_segments_of_an_earlier_run_count_instead_of_their_entries() {
    let mut planner = after_log(150);
    for (segment_bytes, log_bytes) in [(100, 150), (200, 200)] {
        planner.count_segments(segment_bytes);
        assert_eq!(planner.unsaved_log_bytes(), log_bytes);
    }
}

#[test]
fn a_job_waits_for_a_running_sweep_only_if_it_just_frees_space() {
    let with_garbage = flush(0, GARBAGE_BYTES_MAX);
    for (kind, garbage, log_bytes, step) in [
        (with_garbage, Garbage::Removable, 0, None),
        (with_garbage, Garbage::Removable, LOG_BYTES_MIN, Some(Step::Save)),
        (with_garbage, Garbage::Held, 0, Some(Step::Save)),
        (with_garbage, Garbage::None, 0, Some(Step::Save)),
        (flush(UNFLUSHED_DELETIONS_MAX, 0), Garbage::Removable, 0, Some(Step::Save)),
        (flush(0, 0), Garbage::Held, 0, Some(Step::Clean)),
    ] {
        let inputs = SaveInputs { garbage, ..inputs(kind) };
        assert_eq!(after_log(log_bytes).plan(0, &inputs), step, "{inputs:?}, {log_bytes}");
    }
}

#[test]
fn a_failed_save_is_repeated_when_the_log_has_grown_again() {
    let mut planner = after_failure(false);
    assert!(!saves(&planner, RETRY_MS, inputs(SNAPSHOT)));

    planner.count_log(200);
    assert!(saves(&planner, 1_000, inputs(SNAPSHOT)));
    assert_eq!(planner.unsaved_log_bytes(), 400);

    planner.replace_state();
    assert_eq!(planner.unsaved_log_bytes(), 0);
}

#[test]
fn a_failed_save_that_is_always_due_or_was_released_is_repeated_after_a_pause() {
    for (kind, is_released) in [
        (SaveKind::Snapshot { log_bytes_min: 0 }, false),
        (flush(UNFLUSHED_DELETIONS_MAX, 0), false),
        (flush(0, GARBAGE_BYTES_MAX), false),
        (SNAPSHOT, true),
    ] {
        let planner = after_failure(is_released);
        let inputs = SaveInputs { data_bytes: 0, ..inputs(kind) };

        assert!(!saves(&planner, RETRY_MS - 1, inputs), "{kind:?}");
        assert!(saves(&planner, RETRY_MS, inputs), "{kind:?}");
    }
}

#[test]
fn only_a_request_begins_a_save_that_does_not_fit() {
    let mut planner = after_log(200);
    planner.plan_remedy(0, &disk(99), &mut DiskPlanner::default());

    assert_eq!(planner.plan(0, &inputs(SNAPSHOT)), None);
    assert!(!planner.is_due_at_stop(REPLAYED_REMOVALS_MAX));
    assert!(saves(&planner, 0, SaveInputs { is_requested: true, ..inputs(SNAPSHOT) }));
}

#[test]
fn a_short_disk_shrinks_the_files_once_for_each_successful_save() {
    let mut planner = after_log(200);
    let mut disk_planner = DiskPlanner::default();
    let mut remedy = |planner: &mut SavePlanner, now_ms| {
        planner.plan_remedy(now_ms, &disk(150), &mut disk_planner)
    };

    assert_eq!(remedy(&mut planner, 0), Some(Remedy::Shrink));
    assert_eq!(remedy(&mut planner, 0), Some(Remedy::Save));

    planner.begin_save(0, disk(150), 0);
    planner.finish(1_000, false);
    assert_eq!(remedy(&mut planner, RETRY_MS - 1), None);
    assert_eq!(remedy(&mut planner, RETRY_MS), Some(Remedy::Save));

    planner.begin_save(RETRY_MS, disk(150), 0);
    planner.finish(RETRY_MS, true);
    assert_eq!(remedy(&mut planner, RETRY_MS), Some(Remedy::Shrink));
    assert_eq!(remedy(&mut planner, 2 * RETRY_MS), None);
}

#[test]
fn a_full_disk_shrinks_the_files_again_after_a_pause() {
    let mut planner = after_log(0);
    let mut disk_planner = DiskPlanner::new(true);
    assert_eq!(planner.plan_remedy(0, &disk(0), &mut disk_planner), Some(Remedy::Shrink));

    planner.begin_upkeep(0);
    planner.finish(1_000, true);
    for (now_ms, remedy) in [(RETRY_MS - 1, None), (RETRY_MS, Some(Remedy::Shrink))] {
        assert_eq!(planner.plan_remedy(now_ms, &disk(0), &mut disk_planner), remedy);
    }
}

#[test]
fn the_written_part_of_a_running_save_counts_once() {
    let mut planner = after_log(200);
    let mut disk_planner = DiskPlanner::default();
    planner.begin_save(0, disk(500), 0);
    planner.count_log(30);

    for written_bytes in [0, 50, 100] {
        let disk = DiskReading { free_bytes: 500 - 30 - written_bytes, ..disk(500) };
        planner.plan_remedy(0, &disk, &mut disk_planner);
        assert_eq!(disk_planner.room_bytes(), 500 - 30 - 110);
    }
}

#[test]
fn a_member_that_has_stood_still_gets_time_to_free_space() {
    let mut planner = after_log(0);
    let mut disk_planner = DiskPlanner::default();

    let is_full = [0, 1, 2, 3].map(|minutes| {
        planner.plan_remedy(minutes * 60_000, &disk(0), &mut disk_planner);
        disk_planner.room().is_full
    });
    assert_eq!(is_full, [false, false, false, true]);
}

#[test]
fn the_reserve_stays_free_for_an_engine_that_repeats_a_failed_flush() {
    let mut planner = after_failure(false);
    assert!(planner.may_take_reserve(false, 1));
    assert!(!planner.may_take_reserve(true, 1));

    planner.plan_remedy(1_000, &disk(150), &mut DiskPlanner::default());
    assert!(!planner.may_take_reserve(false, 1));
    assert!(planner.may_take_reserve(true, 0));
}

#[test]
fn a_stop_saves_after_many_removals_that_no_successful_save_contains() {
    for has_succeeded in [true, false] {
        let mut planner = after_log(0);
        planner.begin_save(0, disk(AMPLE_BYTES), 1);
        assert_eq!(planner.kept_changes(8), 7);

        planner.finish(0, has_succeeded);
        assert_eq!(planner.kept_changes(8), 0);
        assert_eq!(planner.is_due_at_stop(REPLAYED_REMOVALS_MAX), !has_succeeded);
        assert!(planner.is_due_at_stop(REPLAYED_REMOVALS_MAX + 1));
    }
}

#[test]
fn jobs_never_overlap_and_failures_never_hide_unsaved_log() {
    for seed in 0..200 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut planner = after_log(0);
        let mut disk_planner = DiskPlanner::default();
        let mut unsaved_bytes = 0;
        let mut saving_bytes = 0;

        for now_ms in (0..100_000).step_by(250) {
            let log_bytes = rng.u64(..60);
            planner.count_log(log_bytes);
            unsaved_bytes += log_bytes;

            let disk = DiskReading { is_unloaded: rng.u8(..8) == 0, ..disk(rng.u64(..600)) };
            let remedy = planner.plan_remedy(now_ms, &disk, &mut disk_planner);
            let step = planner.plan(now_ms, &inputs(SNAPSHOT));
            assert!(remedy.is_none() || !disk.is_unloaded, "seed {seed}");

            if planner.is_busy() {
                assert_eq!((remedy, step), (None, None), "seed {seed}");
                assert!(!planner.may_take_reserve(false, 0), "seed {seed}");

                let has_succeeded = rng.bool();
                planner.finish(now_ms, has_succeeded);
                let covered_bytes = std::mem::take(&mut saving_bytes);
                unsaved_bytes += if has_succeeded { 0 } else { covered_bytes };
            } else if remedy == Some(Remedy::Shrink) {
                planner.begin_upkeep(now_ms);
            } else if remedy == Some(Remedy::Save) || step == Some(Step::Save) {
                assert!(disk.save_bytes <= disk.free_bytes, "seed {seed}");
                planner.begin_save(now_ms, disk, 0);
                saving_bytes = std::mem::take(&mut unsaved_bytes);
            }
            assert_eq!(planner.unsaved_log_bytes(), unsaved_bytes, "seed {seed}");
        }
    }
}
