//! The paths that a running member serves to other members.

use axum::Router;

use super::clients_request::{self, OwnClients};
use super::{place_request, progress, reach, rejoin_request, transfer_request};
use crate::handle::MemberHandle;
use crate::peer;

pub fn router(handle: MemberHandle, clients: OwnClients) -> Router {
    let requests = progress::router(handle.clone()).merge(transfer_request::router(handle.clone()));
    let requests = requests.merge(clients_request::router(handle.peers.clone(), clients));
    let requests = requests.merge(reach::router(handle.clone()));
    let of_members = peer::incoming::router(handle.peers.clone(), requests);
    of_members
        .merge(peer::remaining_etcd::router(handle.peers.clone()))
        .merge(place_request::router(handle.clone()))
        .merge(rejoin_request::router(handle))
}
