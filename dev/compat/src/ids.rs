//! The ids and peer URLs of two clusters, which differ because their ports differ.
//!
//! ```text
//! driver ── ids of etcd ──▶ Ids ── ids of the subject ──▶ subject
//!    ◀───── ids of etcd ─── Ids ◀─ ids of the subject ──────┘
//! ```
//!
//! Single members have the same ids, which are compared. Only the cluster id of a keyspace differs.

use bytes::Bytes;
use metastore_proto::etcdserverpb as pb;
use prost::Message;
use prost_reflect::{DynamicMessage, ReflectMessage as _, Value};
use testkit::grpc::Call;

/// The values of etcd and those of the subject. Without any, nothing is translated.
#[derive(Clone, Debug, Default)]
pub(crate) struct Ids {
    numbers: Vec<Translation<u64>>,
    urls: Vec<Translation<String>>,
}

#[derive(Clone, Debug)]
struct Translation<T> {
    etcd: T,
    subject: T,
}

impl Ids {
    /// The ids of clusters whose members have the same names.
    pub(crate) fn of(etcd: &pb::MemberListResponse, subject: &pb::MemberListResponse) -> Ids {
        let cluster_id = |list: &pb::MemberListResponse| {
            list.header.as_ref().map_or(0, |header| header.cluster_id)
        };
        let mut ids = Ids::default();
        ids.numbers.push(Translation { etcd: cluster_id(etcd), subject: cluster_id(subject) });
        for one in &etcd.members {
            let other = subject.members.iter().find(|other| other.name == one.name);
            let Some(other) = other else { continue };
            ids.numbers.push(Translation { etcd: one.id, subject: other.id });
            let urls = one.peer_ur_ls.iter().cloned().zip(other.peer_ur_ls.iter().cloned());
            ids.urls.extend(urls.map(|(etcd, subject)| Translation { etcd, subject }));
        }
        ids
    }

    /// The call for the subject. Only these two requests contain ids of members.
    pub(crate) fn translate_call(&self, call: &Call) -> Call {
        let mut call = call.clone();
        for request in &mut call.requests {
            match call.path.as_str() {
                "/etcdserverpb.Maintenance/Alarm" => {
                    self.translate_request(request, |alarm: &mut pb::AlarmRequest| {
                        &mut alarm.member_id
                    });
                }
                "/etcdserverpb.Maintenance/MoveLeader" => {
                    self.translate_request(request, |transfer: &mut pb::MoveLeaderRequest| {
                        &mut transfer.target_id
                    });
                }
                _ => {}
            }
        }
        call
    }

    fn translate_request<M: Message + Default>(
        &self,
        request: &mut Bytes,
        id: impl Fn(&mut M) -> &mut u64,
    ) {
        // An invalid request stays as it is.
        let Ok(mut message) = M::decode(&request[..]) else { return };
        let id = id(&mut message);
        if let Some(known) = self.numbers.iter().find(|known| known.etcd == *id) {
            *id = known.subject;
            *request = message.encode_to_vec().into();
        }
    }

    /// Replaces the ids and URLs in an answer of the subject. Ids are random, so that no other number equals one.
    pub(crate) fn translate_message(&self, message: &mut DynamicMessage) {
        if self.numbers.is_empty() {
            return;
        }
        let fields: Vec<_> = message.fields().map(|(field, _)| field).collect();
        for field in fields {
            self.translate_value(message.get_field_mut(&field));
        }
    }

    fn translate_value(&self, value: &mut Value) {
        match value {
            Value::U64(number) => *number = self.translated(*number),
            Value::String(text) => {
                for url in &self.urls {
                    *text = text.replace(&url.subject, &url.etcd);
                }
                for number in &self.numbers {
                    *text = text.replace(&number.subject.to_string(), &number.etcd.to_string());
                }
            }
            Value::Message(message) => self.translate_message(message),
            Value::List(items) => {
                items.iter_mut().for_each(|item| self.translate_value(item));
                // Lists of members are sorted by id.
                let is_member = |item: &Value| {
                    item.as_message().is_some_and(|item| item.descriptor().name() == "Member")
                };
                if items.iter().all(is_member) {
                    items.sort_by_key(|item| {
                        let id = item.as_message().and_then(|item| item.get_field_by_name("ID"));
                        id.and_then(|id| id.as_u64())
                    });
                }
            }
            _ => {}
        }
    }

    pub(crate) fn translate_header(&self, header: &mut pb::ResponseHeader) {
        header.cluster_id = self.translated(header.cluster_id);
        header.member_id = self.translated(header.member_id);
    }

    fn translated(&self, id: u64) -> u64 {
        self.numbers.iter().find(|known| known.subject == id).map_or(id, |known| known.etcd)
    }
}

#[test]
fn ids_and_urls_are_translated_in_both_directions() {
    let list = |cluster_id, id, url: &str| {
        let header = Some(pb::ResponseHeader { cluster_id, ..Default::default() });
        let peer_ur_ls = vec![url.to_owned()];
        let member = pb::Member { id, name: "m1".to_owned(), peer_ur_ls, ..Default::default() };
        pb::MemberListResponse { header, members: vec![member] }
    };
    let (etcd, subject) = (list(71, 72, "http://a"), list(81, 82, "http://b"));
    let ids = Ids::of(&etcd, &subject);

    let transfer = pb::MoveLeaderRequest { target_id: 72 };
    let call = crate::step::call("/etcdserverpb.Maintenance/MoveLeader", &transfer);
    let expected = pb::MoveLeaderRequest { target_id: 82 }.encode_to_vec();
    assert_eq!(ids.translate_call(&call).requests[0], expected);

    let dynamic = |list| crate::schema::dynamic("etcdserverpb.MemberListResponse", list);
    let mut answer = dynamic(&subject);
    ids.translate_message(&mut answer);
    assert_eq!(answer, dynamic(&etcd));
}
