//! Hides the data of a member from clients while it differs from that of the other members.

use std::sync::atomic::Ordering;

use state::outcome::{AlarmMember, AlarmType};

use super::{MemberHandle, MemberInfo};

impl MemberHandle {
    /// Refuses all requests of clients for the data. Returns `false` if it already did.
    pub fn hide_data(&self) -> bool {
        !self.status.has_wrong_data.swap(true, Ordering::AcqRel)
    }

    /// Serves the data again. Returns `false` if it already did.
    pub(crate) fn show_data(&self) -> bool {
        self.status.has_wrong_data.swap(false, Ordering::AcqRel)
    }

    /// Whether a CORRUPT alarm names this member.
    pub fn has_corrupt_alarm(&self) -> bool {
        let alarm = AlarmMember { member: self.member, alarm: AlarmType::CORRUPT };
        self.inspect_cluster(|cluster| cluster.tables.alarms.contains(alarm))
    }
}

impl MemberInfo {
    /// Whether clients must not see the data, because it differs from that of the other members.
    pub fn has_wrong_data(&self) -> bool {
        self.status.has_wrong_data.load(Ordering::Acquire)
    }

    /// False while this member needs a repair, waits for a person or installs a snapshot: its data may be old or wrong.
    pub fn has_sound_data(&self) -> bool {
        let repair = self.status.repair.borrow();
        !self.has_wrong_data()
            && repair.cause.is_none()
            && repair.wait.is_none()
            && !self.reader.is_unloaded()
    }
}
