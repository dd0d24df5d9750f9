//! What a running member asks and tells the others outside of raft, and the tasks that concern the whole cluster.
//!
//! | file | job |
//! |---|---|
//! | [`peer_routes`] | all paths that it serves to other members |
//! | [`ask`] | the one way to ask the others: a round of reports |
//! | `listing`, `names` | what a member of etcd's kind lists, and whether two URLs name one host |
//! | [`cluster_version`] | decides the version of the cluster, as etcd does |
//! | [`upgrade`] | asks for the format levels of the members, and raises the active one |
//! | [`quorum`] | asks the leader who is alive, before a change of the membership |
//! | [`region`] | publishes the region, and measures the age of a standby's data |
//! | [`catch_up`] | compares this member with the leader, and logs how far it is behind |
//! | [`progress`] | the requests that need no quorum |
//! | [`reach`] | asks each member which of the others respond to it |
//! | [`recovery`] | forms a new quorum of the members that respond |
//! | [`clients_request`] | asks another member for its clients |
//! | [`own_place`] | asks for the vote of a member that has filled a place, and finds out that one was removed |
//! | `place_request` | tells a process that is no member who has data, and whether it has a place |
//! | `rejoin_request` | adds a standby for a member that a recovery has lost |
//! | [`transfer_request`] | asks the leader to hand over to another member |

pub mod ask;
pub mod catch_up;
pub mod clients_request;
pub mod cluster_version;
mod listing;
mod names;
pub mod own_place;
pub mod peer_routes;
pub(crate) mod place_request;
pub mod progress;
pub mod quorum;
pub mod reach;
pub mod recovery;
pub mod region;
pub(crate) mod rejoin_request;
pub mod transfer_request;
pub mod upgrade;
