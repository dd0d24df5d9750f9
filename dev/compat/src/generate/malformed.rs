//! Requests that no client library sends: invalid messages, invalid headers, unknown methods.

use std::io::Write as _;

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use metastore_proto::etcdserverpb as pb;
use prost::Message as _;
use testkit::grpc::Call;

use super::{Generator, choose};
use crate::explained::{DEPTH_MAX, WRONG_TYPE};
use crate::step::call;

/// Headers with valid and invalid values.
const HEADERS: [(&str, &[u8]); 36] = [
    ("client-api-version", b"3.7"),
    ("client-api-version", b"\xff\xfe"),
    ("hasleader", b"true"),
    // Binary headers in base64.
    ("x-bin", b"AAEC"),
    ("x-bin", b"\"\xff"),
    ("grpc-trace-bin", b"AA=A"),
    ("hasleader", b"false"),
    // Authentication is disabled.
    ("token", b"nobody.1"),
    ("token", b""),
    ("authorization", b"Bearer nobody.1"),
    (":method", b"GET"),
    (":method", b"PUT"),
    ("user-agent", b"\xff"),
    ("grpc-accept-encoding", b"gzip"),
    ("grpc-timeout", b"0S"),
    ("grpc-encoding", b""),
    ("grpc-encoding", b"identity"),
    ("grpc-encoding", b"gzip"),
    ("grpc-encoding", b"snappy"),
    ("content-type", b"application/grpc"),
    ("content-type", b"application/grpc+proto"),
    ("content-type", b"application/grpc;charset=utf-8"),
    ("content-type", b"application/grpc+json"),
    ("content-type", b"application/grpcx"),
    ("content-type", b"application/json"),
    ("content-type", b"text/plain"),
    ("content-type", b""),
    ("grpc-timeout", b"30S"),
    ("grpc-timeout", b"99999999H"),
    ("grpc-timeout", b"1000000000S"),
    ("grpc-timeout", b"soon"),
    ("grpc-timeout", b""),
    ("grpc-timeout", b"5"),
    ("grpc-timeout", b"S"),
    ("grpc-timeout", b"-1S"),
    ("grpc-timeout", b"5x"),
];

/// A message with a gRPC prefix, whose flag and length may be wrong.
fn frame(flag: u8, length: usize, message: &[u8]) -> Bytes {
    let length = u32::try_from(length).expect("a small message").to_be_bytes();
    Bytes::from([&[flag][..], &length, message].concat())
}

fn gzip(message: &[u8]) -> Bytes {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(message).expect("memory takes all");
    encoder.finish().expect("memory takes all").into()
}

impl Generator {
    pub(super) fn malformed(&mut self) -> Call {
        choose! { self.rng;
            4 => self.with_header(),
            1 => self.with_bytes_in_header(),
            2 => self.unknown_method(),
            4 => self.with_body(),
            1 => self.compressed(),
        }
    }

    /// A compressed request: valid, truncated, too large, or with the wrong flag.
    fn compressed(&mut self) -> Call {
        let request = self.read_request();
        let message = request.requests[0].clone();
        let (flag, bytes): (u8, Bytes) = choose! { self.rng;
            3 => (1, gzip(&message)),
            1 => (0, message),
            1 => (1, message),
            1 => (1, gzip(&message).slice(..10)),
            1 => (1, gzip(&vec![0; self.profile.request_bytes_max + (1 << 20)])),
        };
        let headers = vec![("grpc-encoding".to_owned(), Bytes::from_static(b"gzip"))];
        Call { headers, body: Some(frame(flag, bytes.len(), &bytes)), ..request }
    }

    fn with_header(&mut self) -> Call {
        let (name, value) = HEADERS[self.rng.usize(..HEADERS.len())];
        let headers = vec![(name.to_owned(), Bytes::from_static(value))];
        Call { headers, ..self.read_request() }
    }

    /// A binary header with valid or invalid base64.
    fn with_bytes_in_header(&mut self) -> Call {
        const SOME: &[u8] = b"AZaz09+/===_!";
        let length = self.rng.usize(..10);
        let value: Vec<u8> = (0..length).map(|_| SOME[self.rng.usize(..SOME.len())]).collect();
        let headers = vec![("x-bin".to_owned(), value.into())];
        Call { headers, ..self.read_request() }
    }

    /// A valid read request.
    fn read_request(&mut self) -> Call {
        let request = pb::RangeRequest { key: self.key(), ..pb::RangeRequest::default() };
        call("/etcdserverpb.KV/Range", &request)
    }

    fn unknown_method(&mut self) -> Call {
        const PATHS: [&str; 8] = [
            "/etcdserverpb.KV/Nothing",
            "/etcdserverpb.Nobody/Range",
            "/etcdserverpb.Watch/Nothing",
            "/etcdserverpb.KV/",
            "/etcdserverpb.KV",
            "/",
            "/range",
            "/a/b/c",
        ];
        Call { path: PATHS[self.rng.usize(..PATHS.len())].to_owned(), ..self.read_request() }
    }

    /// A call with an invalid body.
    fn with_body(&mut self) -> Call {
        let request = choose! { self.rng;
            2 => self.read_request(),
            // Methods with streams have other error messages.
            1 => Call { path: "/etcdserverpb.KV/RangeStream".to_owned(), ..self.read_request() },
            1 => call("/etcdserverpb.Lease/LeaseKeepAlive", &pb::LeaseKeepAliveRequest { id: 5 }),
        };
        let message = request.requests[0].clone();
        let framed = frame(0, message.len(), &message);
        let body = choose! { self.rng;
            // No request, two requests, a truncated one.
            1 => Bytes::new(),
            1 => [&framed[..], &framed].concat().into(),
            1 => framed.slice(..framed.len() - 1),
            1 => framed.slice(..3),
            // The flag says that the message is compressed, or is invalid.
            1 => frame(1, message.len(), &message),
            1 => frame(2, message.len(), &message),
            // Invalid messages: a truncated field, a field of the wrong type, field number 0.
            1 => frame(0, 2, &[0x0a, 0x05]),
            1 => Bytes::from_static(WRONG_TYPE),
            1 => frame(0, 2, &[0x00, 0x00]),
            1 => frame(0, 1, &[0xff]),
            // An unknown field is valid.
            1 => frame(0, message.len() + 3, &[&message[..], &[0xf8, 0x07, 1]].concat()),
        };
        Call { body: Some(body), ..request }
    }

    /// Transactions nested around the limit: each level reduces the number of allowed operations by one.
    pub(super) fn deep(&mut self) -> Call {
        let levels = choose! { self.rng;
            1 => self.profile.txn_ops_max - 1,
            1 => self.profile.txn_ops_max,
            1 => self.profile.txn_ops_max + 1,
            1 => DEPTH_MAX,
            1 => DEPTH_MAX + 1,
            1 => 300,
        };
        // Only etcd accepts this transaction, so that it must not write.
        let mut operation = super::op(if levels > DEPTH_MAX {
            pb::request_op::Request::RequestRange(pb::RangeRequest {
                key: "a".into(),
                ..pb::RangeRequest::default()
            })
        } else {
            pb::request_op::Request::RequestPut(pb::PutRequest {
                key: self.key(),
                value: self.value(),
                ..pb::PutRequest::default()
            })
        });
        for _ in 1..levels {
            let txn = pb::TxnRequest { success: vec![operation], ..pb::TxnRequest::default() };
            operation = super::op(pb::request_op::Request::RequestTxn(txn));
        }
        let request = pb::TxnRequest { success: vec![operation], ..pb::TxnRequest::default() };
        call("/etcdserverpb.KV/Txn", &request)
    }

    /// A request around the size limit.
    pub(super) fn large(&mut self) -> Call {
        if self.rng.u32(0..12) == 0 {
            // Deletes all large values: the events exceed the size of a watch response.
            let (key, range_end) = ("L".into(), "M".into());
            let request = pb::DeleteRangeRequest { key, range_end, prev_kv: self.rng.bool() };
            return call("/etcdserverpb.KV/DeleteRange", &request);
        }
        let limit = self.profile.request_bytes_max;
        let near = self.rng.usize(limit - 100..limit + 20);
        let value_bytes = choose! { self.rng;
            4 => limit - 300,
            // Around the limit of the request,
            2 => near,
            // and around that of the gRPC message.
            1 => limit + (512 << 10) + self.rng.usize(0..40) - 20,
        };
        let key = format!("L{}", self.rng.u32(0..12)).into();
        let request = pb::PutRequest {
            value: vec![b'x'; value_bytes].into(),
            key,
            ..pb::PutRequest::default()
        };
        let near = self.rng.bool();
        if near {
            return call("/etcdserverpb.KV/Put", &request);
        }
        let put = pb::request_op::Request::RequestPut(request);
        let request = pb::TxnRequest { success: vec![super::op(put)], ..pb::TxnRequest::default() };
        debug_assert!(request.encoded_len() > value_bytes, "it contains the value");
        call("/etcdserverpb.KV/Txn", &request)
    }
}
