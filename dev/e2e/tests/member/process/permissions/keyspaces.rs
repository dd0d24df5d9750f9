//! Every method, for every identity, on every way into a keyspace.
//!
//! All keyspaces have the same users, and all of them have the role root. So whatever crosses from one keyspace to another is served.
//! Only the root of `default` may cross, as the host of a tenant, and changes no keys, leases or users there.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use metastore_proto::calls::Method;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::metastore::v1 as own_pb;
use prost::Message;
use testkit::grpc::{Call, Connection, Reply};
use testkit::ports::PortBlock;
use testkit::{Authority, Setup};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio_rustls::TlsConnector;

use super::callers::{CALLERS, Refusal};
use super::refusal_in;
use super::requests::requests;
use crate::process::dialer::Dialer;

const NOT_FOUND: &str = "etcdserver: keyspace not found";
const CONFLICT: &str = "etcdserver: the request names more than one keyspace";

const KEYSPACES: [&str; 3] = ["default", "a", "b"];
/// The port of `a`.
const PORT_OFFSET: u16 = 2;
/// No keyspace has ever had the last one.
const SERVER_NAMES: [&str; 4] = ["localhost", "a.tenants.test", "b.tenants.test", "c.tenants.test"];
/// The keyspace of the last one is deleted.
const CERTIFICATES: [&str; 4] = ["of-default", "of-a", "of-b", "of-gone"];
const HEADERS: [Option<&str>; 5] = [None, Some("default"), Some("a"), Some("b"), Some("unknown")];

#[derive(Clone, Copy, Debug)]
struct Way {
    port_offset: u16,
    server_name: &'static str,
    certificate: &'static str,
}

/// The token of root in a keyspace, and the cluster id there.
type Logins = Arc<Vec<(&'static str, Bytes, u64)>>;

impl Way {
    const OPERATOR: Way =
        Way { port_offset: 0, server_name: "localhost", certificate: "of-default" };

    async fn connect(self, directory: &Path, ports: &PortBlock) -> Connection {
        let address = ports.address(self.port_offset);
        let socket = TcpStream::connect(address).await.expect("the port is open");
        socket.set_nodelay(true).expect("a TCP socket");
        let tls = TlsConnector::from(Dialer::new(directory, "ca.pem", Some(self.certificate)).0);
        let socket = tls.connect(self.server_name.try_into().expect("a name"), socket).await;
        Connection::over(socket.expect("a handshake"), address, 1 << 20).await.expect("HTTP/2")
    }

    /// The reference: the keyspace of a request, or the errors that it may get.
    fn keyspace(
        self,
        header: Option<&'static str>,
    ) -> Result<&'static str, &'static [&'static str]> {
        let by_name = self.server_name.strip_suffix(".tenants.test");
        let by_certificate = self.certificate.strip_prefix("of-").filter(|name| *name != "default");
        let by_port = (self.port_offset != 0).then_some("a");
        let mut named: Vec<_> =
            [by_port, by_name.filter(|name| *name != "c"), by_certificate, header]
                .into_iter()
                .flatten()
                .collect();
        named.dedup();
        match named[..] {
            [] if by_name.is_some() => Err(&[NOT_FOUND]),
            [] => Ok("default"),
            [name] if KEYSPACES.contains(&name) => Ok(name),
            [_] => Err(&[NOT_FOUND]),
            _ if by_certificate == Some("gone") => Err(&[NOT_FOUND, CONFLICT]),
            _ => Err(&[CONFLICT]),
        }
    }
}

async fn send(
    connection: &Connection,
    method: Method,
    request: Bytes,
    keyspace: Option<&'static str>,
    token: Option<&Bytes>,
) -> Reply {
    let keyspace = keyspace.map(|name| ("x-metastore-keyspace".to_owned(), name.into()));
    let headers = keyspace
        .into_iter()
        .chain(token.map(|token| ("token".to_owned(), token.clone())))
        .collect();
    connection
        .call(&Call {
            path: method.path().to_owned(),
            requests: vec![request],
            headers,
            responses_max: 1,
            ..Call::default()
        })
        .await
}

async fn succeed(
    connection: &Connection,
    keyspace: &'static str,
    method: Method,
    request: impl Message,
) -> Bytes {
    let mut reply =
        send(connection, method, request.encode_to_vec().into(), Some(keyspace), None).await;
    reply.messages.pop().unwrap_or_else(|| panic!("{method:?} in {keyspace}: {reply:?}"))
}

async fn set_up(operator: &Connection) -> Logins {
    for name in ["a", "b", "gone"] {
        let names = |name: String| Some(own_pb::KeyspaceNames { names: vec![name] });
        let settings = own_pb::KeyspaceSettings {
            port_offset: (name == "a").then_some(PORT_OFFSET.into()),
            server_names: names(format!("{name}.tenants.test")),
            client_cns: names(format!("of-{name}")),
            ..Default::default()
        };
        let create = own_pb::KeyspaceCreateRequest { name: name.into(), settings: Some(settings) };
        succeed(operator, "default", Method::KeyspaceCreate, create).await;
    }
    let delete = own_pb::KeyspaceDeleteRequest { name: "gone".into(), only_restore: false };
    succeed(operator, "default", Method::KeyspaceDelete, delete).await;
    let mut logins = Vec::new();
    for keyspace in KEYSPACES {
        for name in CERTIFICATES.into_iter().chain(["root"]) {
            let user = pb::AuthUserAddRequest {
                name: name.into(),
                password: "pw".into(),
                ..Default::default()
            };
            succeed(operator, keyspace, Method::UserAdd, user).await;
            let grant = pb::AuthUserGrantRoleRequest { user: name.into(), role: "root".into() };
            succeed(operator, keyspace, Method::UserGrantRole, grant).await;
        }
        succeed(operator, keyspace, Method::AuthEnable, ()).await;
        let login = pb::AuthenticateRequest { name: "root".into(), password: "pw".into() };
        let response = succeed(operator, keyspace, Method::Authenticate, login).await;
        let response = pb::AuthenticateResponse::decode(response).expect("a response");
        logins.push((
            keyspace,
            response.token.into(),
            response.header.expect("a header").cluster_id,
        ));
    }
    Arc::new(logins)
}

fn is_for_cluster(method: Method) -> bool {
    let methods = [
        Method::MemberAdd,
        Method::MemberRemove,
        Method::MemberUpdate,
        Method::MemberPromote,
        Method::MoveLeader,
        Method::Downgrade,
        Method::UpgradeFinalize,
        Method::RepairAllow,
    ];
    methods.contains(&method)
        || ["metastore.v1.Keyspaces", "metastore.v1.Regions"].contains(&method.service())
}

/// Whether the request of this method changes keys, leases or users. That of `Txn` only reads.
fn is_change(method: Method) -> bool {
    let parts = ["Put", "Delete", "Grant", "Revoke", "Add", "Change", "able", "v3lockpb"];
    parts.iter().chain(&["Campaign", "Proclaim", "Resign"]).any(|part| method.path().contains(part))
}

/// Sends one request of each method, with each header and token. Returns how many were served, and how many refused.
async fn check(connection: Connection, way: Way, logins: Logins) -> [usize; 2] {
    let first_case = |&method: &Method| {
        let cases = requests(method);
        Some((cases.iter().find(|case| case.is_harmless).or(cases.first())?.clone(), method))
    };
    let (cases, mut counts): (Vec<_>, _) =
        (Method::ALL.iter().filter_map(first_case).collect(), [0, 0]);
    // The last index has no login.
    let pairs: Vec<_> =
        HEADERS.iter().flat_map(|header| (0..=logins.len()).map(|at| (*header, at))).collect();
    for (header, at) in pairs {
        let login = logins.get(at);
        let (keyspace, token) = (way.keyspace(header), login.map(|(_, token, _)| token));
        let is_host = keyspace.is_ok_and(|name| name != "default")
            && way.certificate == "of-default"
            && login.is_none_or(|(of, ..)| *of == "default");
        let caller = match (keyspace, login) {
            _ if is_host => "root",
            // The error precedes authentication, so one token shows as much as all.
            (Err(_), Some((of, ..))) if *of != "a" => continue,
            (Ok(keyspace), Some((of, ..))) if *of == keyspace => "root",
            (_, Some(_)) => "wrong token",
            (Ok(keyspace), None) if way.certificate == format!("of-{keyspace}") => "root",
            (_, None) => "anonymous",
        };
        let caller = CALLERS.iter().find(|it| it.name == caller).expect("a caller");
        for &(ref case, method) in &cases {
            let expected = match caller.refusal(&case.needs) {
                None | Some(Refusal::NoUser)
                    if keyspace != Ok("default") && is_for_cluster(method) =>
                {
                    Some(Refusal::Denied)
                }
                None if is_host && is_change(method) => Some(Refusal::Denied),
                refusal => refusal,
            };
            if keyspace.is_ok() && expected.is_none() && !case.is_harmless {
                continue;
            }
            let reply = send(&connection, method, case.request.clone(), header, token).await;
            let what = || {
                format!(
                    "{way:?}, header {header:?}, {} with {login:?} calls {method:?}: {reply:?}",
                    caller.name
                )
            };
            match keyspace {
                Err(errors) => assert!(errors.contains(&reply.text.as_str()), "{}", what()),
                Ok(_) => assert_eq!(refusal_in(method, &reply), expected, "{}", what()),
            }
            let is_served = keyspace.is_ok() && expected.is_none();
            if is_served && method == Method::Range {
                let header = pb::RangeResponse::decode(reply.messages[0].clone())
                    .expect("a response")
                    .header;
                let found =
                    logins.iter().find(|(.., id)| header.is_some_and(|it| it.cluster_id == *id));
                assert_eq!(found.map(|(name, ..)| *name), keyspace.ok(), "{}", what());
            }
            counts[usize::from(!is_served)] += 1;
        }
    }
    counts
}

/// The server name of this operator would become an unknown one in the domain of the tenants.
async fn check_no_lock_out(operator: &Connection) {
    let server_names = Some(own_pb::KeyspaceNames { names: vec!["a.tenants.test".into()] });
    let settings = Some(own_pb::KeyspaceSettings { server_names, ..Default::default() });
    let create = own_pb::KeyspaceCreateRequest { name: "a".into(), settings }.encode_to_vec();
    let reply =
        format!("{:?}", send(operator, Method::KeyspaceCreate, create.into(), None, None).await);
    assert!(reply.contains("c.tenants.test would be rejected"), "{reply}");
}

async fn check_all_ways(token_flag: &str) {
    let (directory, ports) =
        (tempfile::tempdir().expect("a directory"), PortBlock::of(PORT_OFFSET + 1));
    let ca = Authority::new(directory.path(), "ca");
    ca.sign_for("server", &SERVER_NAMES, |_| {});
    CERTIFICATES.into_iter().for_each(|name| ca.sign(name));
    std::fs::write(directory.path().join("secret"), [b'k'; 32]).expect("written");
    let tls = [
        "--cert-file=server.pem",
        "--key-file=server.key",
        "--trusted-ca-file=ca.pem",
        "--client-cert-auth",
    ];
    let setup = Setup::new()
        .folder(directory.path())
        .ports(ports.port(0), ports.port(1))
        .client_tls()
        .flags(tls);
    let _member = setup.flags(["--unsafe-no-fsync", "--bcrypt-cost=4", token_flag]).start();
    let beside = Way { server_name: "c.tenants.test", ..Way::OPERATOR };
    check_no_lock_out(&beside.connect(directory.path(), &ports).await).await;
    let logins = set_up(&Way::OPERATOR.connect(directory.path(), &ports).await).await;
    let mut running = JoinSet::new();
    for port_offset in [0, PORT_OFFSET] {
        for server_name in SERVER_NAMES {
            for certificate in CERTIFICATES {
                let way = Way { port_offset, server_name, certificate };
                running.spawn(check(
                    way.connect(directory.path(), &ports).await,
                    way,
                    Arc::clone(&logins),
                ));
            }
        }
    }
    let counts = running.join_all().await;
    let [served, refused] =
        [0, 1].map(|kind| counts.iter().map(|count| count[kind]).sum::<usize>());
    assert!(served >= 1000 && refused >= 15_000, "{served} were served, {refused} refused");
}

#[tokio::test]
async fn a_token_or_certificate_of_a_tenant_is_nothing_in_another_keyspace() {
    check_all_ways("--auth-token=simple").await;
}

#[tokio::test]
async fn a_json_web_token_of_a_tenant_is_nothing_in_another_keyspace() {
    check_all_ways("--auth-token=jwt,sign-method=HS256,priv-key=secret").await;
}
