//! The names of the headers between members.

/// In every request, with [`TO`] and [`CLUSTER`].
pub(crate) const FROM: &str = "x-metastore-from";
pub(crate) const TO: &str = "x-metastore-to";
/// This is etcd's name.
pub(crate) const CLUSTER: &str = "x-etcd-cluster-id";
/// The peer URLs of the sender, separated by commas. This is etcd's name.
pub(crate) const PEER_URLS: &str = "x-peerurls";
/// In a response with 410, or about a place: the removal of the sender is recorded.
pub(crate) const REMOVAL: &str = "x-metastore-removal";
/// In a response about a place: the responder has a quorum.
pub(crate) const QUORUM: &str = "x-metastore-quorum";
/// In a response about a place: the responder has the last committed entry of the sender.
pub(crate) const ENTRY: &str = "x-metastore-entry";
/// The version of MetaStore. Members of etcd do not send it.
pub(super) const VERSION: &str = "x-metastore-version";
pub(super) const ACTIVE_LEVEL: &str = "x-metastore-active-level";
pub(super) const HIGHEST_LEVEL: &str = "x-metastore-highest-level";
/// In every handshake since 0.4.0. A member rejects a handshake without it, and 0.4.0 takes its
/// sender for one that needs more memory.
pub(super) const PACKED_HISTORY: &str = "x-metastore-packed-history";
/// In a handshake: how often the sender's process has reloaded its certificates.
pub(super) const CERTIFICATE_CHANGES: &str = "x-metastore-certificate-changes";
pub(super) const KNOWN_INDEX: &str = "x-metastore-known-index";
/// The size of the data of the sender, by which a new member chooses its engine.
pub(super) const DATA_BYTES: &str = "x-metastore-data-bytes";
pub(super) const DATA_VERSIONS: &str = "x-metastore-data-versions";
/// The registered data directory of the receiver; absent below format level 4.
pub(super) const DIRECTORY: &str = "x-metastore-directory";
/// The term in which the epoch of the sender has begun; absent before the first recovery.
pub(super) const EPOCH_TERM: &str = "x-metastore-epoch-term";
/// The length of a whole snapshot, for the display of its progress.
pub(super) const TOTAL_BYTES: &str = "x-metastore-total-bytes";
/// The body of a snapshot is in compressed [frames](super::frames).
pub(super) const FRAMED: &str = "x-metastore-framed";
/// In the response that says how much of a snapshot has arrived: the [format](storage::file_set::FILES_FORMAT) of the files that the
/// receiver takes instead of a stream.
pub(super) const FILES: &str = "x-metastore-files";
/// A random number of the sender's process. A caller counts only if the process at its peer URL has the same.
pub(crate) const RUN: &str = "x-metastore-run";
/// In a response: the `--name` of the responder, in base64.
pub(crate) const NAME: &str = "x-metastore-name";
/// In a response about a place: the [`Position`](replication::recovery::Position) of the responder, in base64.
pub(crate) const POSITION: &str = "x-metastore-position";
/// In a request about a place: the [`Application`](replication::repair::Application) of the sender, in base64.
pub(crate) const APPLICATION: &str = "x-metastore-application";
