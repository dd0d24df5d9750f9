//! Where a command came from. It has no effect on the state: `metastore dump-log` shows it.

use core::net::{IpAddr, SocketAddr};
use std::fmt;

use prost::Message;

/// The connection and the trace of a request. What is unknown is empty.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ClientInfo {
    /// 4 or 16 bytes of IP address, then 2 bytes of port, big-endian.
    #[prost(bytes = "vec", tag = "1")]
    address: Vec<u8>,
    /// The common name in the certificate of the client.
    #[prost(string, tag = "2")]
    certificate: String,
    /// 16 bytes, big-endian.
    #[prost(bytes = "vec", tag = "3")]
    trace_id: Vec<u8>,
}

impl ClientInfo {
    pub fn new(
        address: Option<SocketAddr>,
        certificate: Option<&str>,
        trace_id: Option<u128>,
    ) -> ClientInfo {
        let address = address.map(|address| {
            let port = address.port().to_be_bytes();
            match address.ip().to_canonical() {
                IpAddr::V4(ip) => [&ip.octets()[..], &port].concat(),
                IpAddr::V6(ip) => [&ip.octets()[..], &port].concat(),
            }
        });
        ClientInfo {
            address: address.unwrap_or_default(),
            certificate: certificate.unwrap_or_default().to_owned(),
            trace_id: trace_id.map(|id| id.to_be_bytes().to_vec()).unwrap_or_default(),
        }
    }

    fn address(&self) -> Option<SocketAddr> {
        let (ip, port) = self.address.split_last_chunk()?;
        let ipv4 = <[u8; 4]>::try_from(ip).map(IpAddr::from);
        let ip = ipv4.or_else(|_| <[u8; 16]>::try_from(ip).map(IpAddr::from)).ok()?;
        Some(SocketAddr::new(ip, u16::from_be_bytes(*port)))
    }
}

/// Each known part, after a space.
impl fmt::Display for ClientInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(address) = self.address() {
            write!(f, " from={address}")?;
        }
        if !self.certificate.is_empty() {
            write!(f, " certificate={:?}", self.certificate)?;
        }
        if let Ok(id) = self.trace_id[..].try_into() {
            write!(f, " trace={:032x}", u128::from_be_bytes(id))?;
        }
        Ok(())
    }
}

#[test]
fn client_info_shows_what_it_knows() {
    let client_info = ClientInfo::new("[::1]:80".parse().ok(), Some("shop"), Some(10 << 124));
    let expected = r#" from=[::1]:80 certificate="shop" trace=a0000000000000000000000000000000"#;
    assert_eq!(client_info.to_string(), expected);
    assert_eq!(ClientInfo { address: vec![1, 2, 3], ..ClientInfo::default() }.to_string(), "");
}
