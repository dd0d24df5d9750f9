//! One client for each interface. They do as little as possible: client and server share the machine.

use std::net::SocketAddr;

use anyhow::{Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use metastore_proto::etcdserverpb::{PutResponse, RangeRequest, RangeResponse};
use metastore_proto::metastore::v1::{BatchPutRequest, BatchResponse};

use super::Operation;
use super::http1::Http1Connection;
use crate::client::{Connection, method};
use crate::load::Data;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Interface {
    Grpc,
    JsonOverHttp2,
    JsonOverHttp1,
}

/// A connection that one task uses.
pub(super) enum Client {
    Grpc(Connection),
    JsonOverHttp2(testkit::grpc::Connection),
    JsonOverHttp1(Http1Connection),
}

/// The bytes that the server may send ahead.
const WINDOW_BYTES: u32 = 1 << 20;

impl Client {
    pub(super) async fn open(interface: Interface, address: SocketAddr) -> Result<Client> {
        Ok(match interface {
            Interface::Grpc => Client::Grpc(Connection::open(address).await?),
            Interface::JsonOverHttp2 => {
                Client::JsonOverHttp2(testkit::grpc::Connection::open(address, WINDOW_BYTES).await?)
            }
            Interface::JsonOverHttp1 => {
                Client::JsonOverHttp1(Http1Connection::open(address).await?)
            }
        })
    }

    /// Sends a request for the key with this number and those behind it, and waits for the answer.
    pub(super) async fn send(
        &mut self,
        operation: Operation,
        data: &Data,
        number: u64,
    ) -> Result<()> {
        match self {
            Client::Grpc(connection) => send_message(connection, operation, data, number).await,
            Client::JsonOverHttp2(connection) => {
                let (path, json) = json(operation, data, number);
                let content_type = ("content-type".to_owned(), "application/json".into());
                let mut stream = connection.begin(path, &[content_type]).await?;
                stream.send_frame(Bytes::from(json), true);
                let mut answer_bytes = 0;
                stream.drain(&mut answer_bytes).await;
                ensure!(stream.reply.http == 200, "the answer is {:?}", stream.reply);
                Ok(())
            }
            Client::JsonOverHttp1(connection) => {
                let (path, json) = json(operation, data, number);
                connection.post(path, &json).await
            }
        }
    }
}

async fn send_message(
    connection: &Connection,
    operation: Operation,
    data: &Data,
    number: u64,
) -> Result<()> {
    match operation {
        Operation::Get => {
            let key = data.key(number % data.keys);
            let get = RangeRequest { key, ..RangeRequest::default() };
            let found: RangeResponse = connection.call(method::RANGE, &get).await?;
            ensure!(found.count == 1, "the key was not found");
        }
        Operation::Put => {
            let _: PutResponse = connection.call(method::PUT, &data.new_put(number)).await?;
        }
        Operation::Batch { keys, is_atomic } => {
            let puts = (number..number + keys).map(|number| data.new_put(number)).collect();
            let batch = BatchPutRequest { puts, atomic: is_atomic };
            let answer: BatchResponse = connection.call(method::BATCH_PUT, &batch).await?;
            ensure!(u64::try_from(answer.changed)? == keys, "not all keys were written");
        }
    }
    Ok(())
}

/// The path and the body of a request in JSON.
fn json(operation: Operation, data: &Data, number: u64) -> (&'static str, String) {
    if operation == Operation::Get {
        let key = STANDARD.encode(data.key(number % data.keys));
        return ("/v3/kv/range", format!(r#"{{"key":"{key}"}}"#));
    }
    let put = data.new_put(number);
    let (key, value) = (STANDARD.encode(put.key), STANDARD.encode(put.value));
    ("/v3/kv/put", format!(r#"{{"key":"{key}","value":"{value}"}}"#))
}
