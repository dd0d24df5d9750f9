//! Disks run out of space. No member may end, and nobody clears an alarm.

use std::fs::File;
use std::io::{self, ErrorKind};

use super::large_values::{LARGE_KEYS, LARGE_VALUE_BYTES};
use crate::drill::client::DEFAULT;
use crate::drill::run::{Drill, until};
use e2e::small_disk::SmallDisk;

/// Room for a volume with the files that earlier repairs have set aside.
const DISK_BYTES: usize = 96 << 20;
/// What other files leave of a small disk. It is more than a member keeps free, and clients fill it in a few seconds.
const ROOM_BYTES: u64 = 32 << 20;

/// Another program fills the disk of one member for a while. The others must take writes meanwhile.
pub(super) fn full_disk(drill: &mut Drill) {
    let victim = drill.draw_member();
    on_own_disks(drill, &[victim], |drill, disks| {
        drill.journal.note(format!("fill the disk of m{victim}"));
        let filler = fill(&disks[0], 0);
        // More than the segments that a member allocates ahead.
        drill.grow_log(6 << 20);
        drill.must_run(victim);
        if drill.rng.bool() {
            drill.machines.crash(&[victim]);
            until("a startup on a full disk", || {
                drill.must_run(victim);
                drill.machines.probe(victim, "/livez")
            });
        }
        drill.journal.note("free the disk");
        drop(filler);
        drill.wait_for_health();
    });
}

/// Clients fill the disks of all members, of which some are killed. Deleting and compacting must lead out, without more space.
pub(super) fn small_disks(drill: &mut Drill) {
    let members = drill.members();
    on_own_disks(drill, &members, |drill, disks| {
        drill.journal.note(format!("leave {ROOM_BYTES} bytes on each disk"));
        let _fillers: Vec<File> = disks.iter().map(|disk| fill(disk, ROOM_BYTES)).collect();
        let count = write_until_full(drill);
        drill.journal.note(format!("NOSPACE after {count} large values"));
        crash_some(drill);
        drill.delete_large_values();
        crash_some(drill);
        drill.wait_for_health();
        // The space is really free, not only for small writes.
        drill.write_large_values(count / 4 * LARGE_VALUE_BYTES);
        drill.delete_large_values();
        drill.wait_for_health();
    });
}

/// Writes large values until the cluster responds that it has no space, and returns their count.
fn write_until_full(drill: &mut Drill) -> usize {
    let (value, mut members) = (drill.draw_large_value(), drill.members());
    let count = (0..DISK_BYTES / LARGE_VALUE_BYTES).find(|index| {
        let key = format!("{LARGE_KEYS}{index}");
        until("a write, or NOSPACE", || {
            drill.must_run(members[0]);
            match drill.machines.client(members[0]).put(DEFAULT, &key, &value) {
                Err(error) if error.contains("database space exceeded") => Ok(true),
                written => written.map(|_| false).inspect_err(|_| members.rotate_left(1)),
            }
        })
    });
    count.expect("the members take more than their disks hold")
}

fn crash_some(drill: &mut Drill) {
    for number in drill.members() {
        drill.must_run(number);
        if drill.rng.u8(..3) == 0 {
            drill.machines.kill(&[number]);
            drill.start_and_perhaps_crash(number);
        }
    }
}

/// Each of these members has its volume on a disk of its own during the fault.
fn on_own_disks(drill: &mut Drill, numbers: &[u16], fault: impl FnOnce(&mut Drill, &[SmallDisk])) {
    let disks = numbers.iter().map(|_| SmallDisk::mount(DISK_BYTES, 0));
    let Some(disks) = disks.collect::<Option<Vec<_>>>() else { return };
    drill.machines.kill(numbers);
    for (number, disk) in numbers.iter().zip(&disks) {
        drill.machines.volume(*number).move_to(&disk.path().join("volume"));
    }
    drill.machines.start(numbers);
    drill.wait_for_health();

    fault(drill, &disks);

    drill.machines.kill(numbers);
    for volume in numbers.iter().map(|number| drill.machines.volume(*number)) {
        volume.save_copy();
        volume.roll_back();
    }
    drill.machines.start(numbers);
}

/// Takes all free space but `room_bytes`, until the file is dropped.
fn fill(disk: &SmallDisk, room_bytes: u64) -> File {
    let mut filler = tempfile::tempfile_in(disk.path()).expect("create a file");
    let filled = io::copy(&mut io::repeat(1), &mut filler);
    assert_eq!(filled.map_err(|error| error.kind()), Err(ErrorKind::StorageFull));
    let bytes = filler.metadata().expect("read the size").len();
    filler.set_len(bytes.saturating_sub(room_bytes)).expect("shorten a file");
    filler
}
