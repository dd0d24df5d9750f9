use proptest::prelude::*;
use state::members::{Member, MemberChange};
use state::outcome::Refusal;
use state::{LeaseId, MemberId, RequestId, Term};

use super::*;
use crate::messages::LeaseInfo;

#[test]
fn every_message_reads_back() {
    let member = Member { id: 3, peer_urls: vec!["http://a:1".to_owned()], ..Member::default() };
    let info = LeaseInfo { granted_s: 60, remaining_s: -1, keys: vec![Bytes::from_static(b"k")] };
    let command =
        ForwardedCommand { request: RequestId(u64::MAX), command: Bytes::from_static(b"command") };
    let queries = [
        Query::KeepAlive(LeaseId(5)),
        Query::TimeToLive { lease: LeaseId(5), with_keys: true },
        Query::ChangeMember(MemberChange::Add(member)),
        Query::ChangeMember(MemberChange::Remove(MemberId(4))),
        Query::ChangeMember(MemberChange::Promote(MemberId(4))),
        Query::ChangeMember(MemberChange::Demote(MemberId(4))),
    ];
    let replies = [
        QueryReply::KeepAlive(Some(60)),
        QueryReply::KeepAlive(None),
        QueryReply::TimeToLive(Some(info)),
        QueryReply::TimeToLive(None),
        QueryReply::NotLeader,
        QueryReply::Refused(Refusal::TooManyLearners),
    ];
    let request = RequestId(9);
    let forwarded = ForwardedCommands {
        origin: MemberId(7),
        term: Term(2),
        commands: vec![command.clone(), command],
    };
    let mut messages = vec![
        PeerMessage::Consensus(ToConsensus::Raft(Bytes::from_static(b"raft"))),
        PeerMessage::Consensus(ToConsensus::Commands(forwarded)),
        PeerMessage::Consensus(ToConsensus::Refused {
            request,
            term: Term(2),
            why: ProposalError::Overloaded,
        }),
        PeerMessage::Traced(TracedRequest { request, trace_id: 1 << 127, span_id: 3 }),
        PeerMessage::FreeMemory(FreeMemory { free_bytes: 1 << 40, is_filled: true }),
    ];
    messages.extend(queries.map(|query| PeerMessage::Applier(ToApplier::Query { request, query })));
    messages.extend(replies.map(|reply| PeerMessage::Applier(ToApplier::Reply { request, reply })));
    for message in messages {
        let read = PeerMessage::decode(&message.encode()).expect("it was just encoded");
        assert_eq!(read, message);
    }
}

#[test]
fn a_request_with_an_unknown_field_is_not_read_without_it() {
    let query = Query::KeepAlive(LeaseId(5));
    let query = PeerMessage::Applier(ToApplier::Query { request: RequestId(9), query });
    let commands = PeerMessage::Consensus(ToConsensus::Commands(ForwardedCommands::default()));
    for message in [query, commands] {
        let mut newer = message.encode().to_vec();
        prost::encoding::uint64::encode(999, &42, &mut newer);
        let error = PeerMessage::decode(&newer.into()).expect_err("it may mean something else");
        assert!(matches!(error, PeerMessageError::UnknownField), "{error}");
    }
}

proptest! {
    #[test]
    fn any_bytes_are_a_message_or_an_error(kind in 0..8_u8, rest in proptest::collection::vec(any::<u8>(), 0..60)) {
        let mut bytes = vec![kind];
        bytes.extend(rest);
        // Neither may panic.
        let _ = PeerMessage::decode(&Bytes::from(bytes));
    }
}
