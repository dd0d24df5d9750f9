//! Where the members are, and where the leader should be.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;

use crate::keyspace::Keyspace;
use crate::members::Member;
use crate::outcome::Outcome;
use crate::schema::{Table, meta};
use crate::types::MemberId;

/// As for a label of Kubernetes, which usually is where the name comes from.
const REGION_BYTES_MAX: usize = 63;

/// What [`is_region_name`] accepts, for error messages.
pub const REGION_NAME_RULE: &str = "1 to 63 letters, digits, dots, hyphens and underscores";

/// Sets the region of a member, or the preferred region.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Placement {
    /// `None` for the region in which the leader should be.
    #[prost(uint64, optional, tag = "1")]
    pub member: Option<u64>,
    /// Empty for none.
    #[prost(string, tag = "2")]
    pub region: String,
}

pub fn is_region_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    (1..=REGION_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_allowed)
}

impl Keyspace {
    pub(crate) fn apply_placement(&mut self, placement: Placement) -> Outcome {
        let Placement { member, region } = placement;
        let Some(id) = member else {
            let key = Bytes::from_static(meta::PREFERRED_REGION);
            self.set_row(Table::Meta, key, Bytes::from(region.clone()));
            Arc::make_mut(&mut self.tables).preferred_region = region;
            return Outcome::Done;
        };
        // A member that has been removed meanwhile stays removed.
        if let Some(member) = self.tables.members.get(MemberId(id)) {
            self.set_member(Member { region, ..member.clone() });
        }
        Outcome::Done
    }
}
