//! Which members pack their history, as every release after 0.3.0 does.
//!
//! A handshake lists all that its sender knows of. So a member that restarts while another is down
//! learns about that one from the third.

use std::collections::BTreeMap;

use http::{HeaderMap, HeaderValue};
use state::MemberId;

use super::headers::PACKED_HISTORY;

#[derive(Debug, Default)]
pub(super) struct Releases {
    is_packing: BTreeMap<MemberId, bool>,
}

impl Releases {
    pub(super) fn may_be_older(&self, member: MemberId) -> bool {
        self.is_packing.get(&member) != Some(&true)
    }

    /// What a member has said itself counts more than what others say about it.
    pub(super) fn take_handshake(&mut self, from: MemberId, headers: &HeaderMap) {
        let listed = headers.get(PACKED_HISTORY);
        self.is_packing.insert(from, listed.is_some());

        let listed = listed.and_then(|it| it.to_str().ok()).unwrap_or_default();
        for id in listed.split(',').filter_map(|id| u64::from_str_radix(id, 16).ok()) {
            self.is_packing.entry(MemberId(id)).or_insert(true);
        }
    }

    pub(super) fn add_to_handshake(&self, own: MemberId, headers: &mut HeaderMap) {
        let others = self.is_packing.keys().filter(|id| **id != own && !self.may_be_older(**id));
        let ids: Vec<_> = others.chain([&own]).map(|id| format!("{:x}", id.0)).collect();

        let value = HeaderValue::from_str(&ids.join(",")).expect("digits and commas are valid");
        headers.insert(PACKED_HISTORY, value);
    }
}

#[test]
fn a_member_learns_of_an_absent_one_unless_it_knows_better() {
    let [first, second, absent] = [1, 2, 0xab].map(MemberId);
    let handshake = |releases: &Releases, own| {
        let mut headers = HeaderMap::new();
        releases.add_to_handshake(own, &mut headers);
        headers
    };

    let mut of_second = Releases::default();
    of_second.take_handshake(absent, &handshake(&Releases::default(), absent));

    let mut restarted = Releases::default();
    assert!(restarted.may_be_older(absent));
    restarted.take_handshake(second, &handshake(&of_second, second));
    assert!(!restarted.may_be_older(absent) && !restarted.may_be_older(second));

    restarted.take_handshake(absent, &HeaderMap::new());
    restarted.take_handshake(second, &handshake(&of_second, second));
    assert!(restarted.may_be_older(absent));
    assert_eq!(handshake(&restarted, first)[PACKED_HISTORY], "2,1");
}
