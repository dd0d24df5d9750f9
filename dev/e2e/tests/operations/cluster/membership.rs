//! Members that are replaced, while clients write or with authentication.

use e2e::until;
use metastore_proto::authpb::Permission;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::auth_client::AuthClient;
use metastore_proto::etcdserverpb::cluster_client::ClusterClient;
use metastore_proto::etcdserverpb::kv_client::KvClient;
use tonic::{Code, Status};

use crate::cluster::catch_up::write_much;
use crate::cluster::judge::Load;
use crate::cluster::members::{Cluster, Settings, is_done, with_token};

#[test]
fn every_member_can_be_replaced_under_load() {
    let mut cluster = Cluster::start(Settings::quick());
    let load = Load::start(&cluster, 8);
    // The leader goes first. It is removed before its successor comes, or after that.
    let leader = cluster.wait_for_leader();
    cluster.remove(leader);
    load.clients.wait_for_writes(50);
    cluster.add(4, false);
    load.clients.wait_for_writes(50);
    cluster.add(5, true);
    load.clients.wait_for_writes(50);
    for old in [1, 2, 3].into_iter().filter(|number| *number != leader) {
        cluster.remove(old);
        load.clients.wait_for_writes(50);
    }
    cluster.add(6, true);
    assert_eq!(cluster.serving(), [4, 5, 6]);
    load.clients.wait_for_writes(50);
    load.judge(&cluster);
}

#[test]
fn a_member_finds_the_others_although_they_have_moved_while_it_was_away() {
    let mut cluster = Cluster::start(Settings::quick());
    cluster.member(3).kill();
    for number in [1, 2] {
        let (old, new) = (cluster.peer_url(number), cluster.peer_url(number + 3));
        let listen = |cluster: &mut Cluster, urls: &str| {
            cluster.member(number).kill();
            cluster.member(number).setup.flags.push(format!("--listen-peer-urls={urls}"));
            cluster.start_again(&[number]);
        };
        listen(&mut cluster, &format!("{old},{new}"));
        let update = pb::MemberUpdateRequest {
            id: cluster.member_id(number),
            peer_ur_ls: vec![new.clone()],
        };
        until("the new URL", async || {
            ClusterClient::new(cluster.channel(number)).member_update(update.clone()).await.ok()
        });
        listen(&mut cluster, &new);
    }
    cluster.start_again(&[3]);
    until("a linearizable read", async || read(&cluster, 3, FRUIT, None).await.ok());
}

#[test]
fn a_member_confirms_its_own_removal() {
    // An election would fail the call.
    let mut settings = Settings { election_ms: 3000, ..Settings::quick() };
    settings.flags.push("--strict-reconfig-check=false");
    let cluster = Cluster::start(settings);
    let follower = cluster.wait_for_leader() % 3 + 1;
    let id = cluster.member_id(follower);
    let removed = until("an answer", async || {
        Some(
            ClusterClient::new(cluster.channel(follower))
                .member_remove(pb::MemberRemoveRequest { id })
                .await,
        )
    });
    let others = removed.expect("it is removed").into_inner().members;
    assert!(others.len() == 2 && others.iter().all(|member| member.id != id), "{others:?}");
}

const PASSWORD: &str = "lovelace";
/// The key that `ada` may read.
const FRUIT: &str = "fruit";

/// Creates the users `root` and `ada`, and turns authentication on.
pub(super) fn enable_authentication(cluster: &Cluster, member: u16) {
    let auth = || AuthClient::new(cluster.channel(member));
    let repeated = Code::FailedPrecondition;
    for name in ["root", "ada"].map(str::to_owned) {
        let role = pb::AuthRoleAddRequest { name: name.clone() };
        let user = pb::AuthUserAddRequest {
            name: name.clone(),
            password: PASSWORD.to_owned(),
            ..pb::AuthUserAddRequest::default()
        };
        let grant = pb::AuthUserGrantRoleRequest { role: name.clone(), user: name };
        until("a role", async || is_done(auth().role_add(role.clone()).await, repeated));
        until("a user", async || is_done(auth().user_add(user.clone()).await, repeated));
        until("its role", async || auth().user_grant_role(grant.clone()).await.ok());
    }
    let perm = Some(Permission { key: FRUIT.into(), ..Permission::default() });
    let grant = pb::AuthRoleGrantPermissionRequest { name: "ada".to_owned(), perm };
    until("a permission", async || auth().role_grant_permission(grant.clone()).await.ok());
    until("authentication", async || {
        let enabled = auth().auth_enable(pb::AuthEnableRequest {}).await;
        // An earlier attempt may have done it without an answer.
        enabled
            .map_or_else(|error| error.message().contains("user name is empty"), |_| true)
            .then_some(())
    });
}

pub(super) fn log_in(cluster: &Cluster, member: u16, name: &str) -> String {
    let login = pb::AuthenticateRequest { name: name.to_owned(), password: PASSWORD.to_owned() };
    until("a login", async || {
        let token = AuthClient::new(cluster.channel(member)).authenticate(login.clone()).await;
        Some(token.ok()?.into_inner().token)
    })
}

/// Reads a key from a member.
async fn read(
    cluster: &Cluster,
    member: u16,
    key: &'static str,
    token: Option<&str>,
) -> Result<(), Status> {
    let range = pb::RangeRequest { key: key.into(), ..pb::RangeRequest::default() };
    KvClient::new(cluster.channel(member)).range(with_token(range, token)).await.map(drop)
}

/// What a member answers about `ada` and her role.
fn rights(cluster: &Cluster, member: u16) -> String {
    let name = || "ada".to_owned();
    until("a user and a role", async || {
        let mut auth = AuthClient::new(cluster.channel(member));
        let user = cluster.request(pb::AuthUserGetRequest { name: name() });
        let user = auth.user_get(user).await.ok()?.into_inner();
        let role = cluster.request(pb::AuthRoleGetRequest { role: name() });
        let role = auth.role_get(role).await.ok()?.into_inner();
        Some(format!("{:?} {:?}", user.roles, role.perm))
    })
}

#[test]
fn a_new_member_has_the_users_and_roles_and_accepts_tokens_from_before() {
    let mut settings = Settings::quick();
    // So the new member gets a snapshot, and not the commands that have created the users.
    settings.flags.extend(["--bcrypt-cost=4", "--follower-log-bytes=0"]);
    let mut cluster = Cluster::start(settings);
    let (old, new) = (cluster.wait_for_leader(), 4);
    enable_authentication(&cluster, old);
    let ada = log_in(&cluster, old, "ada");
    cluster.token = Some(log_in(&cluster, old, "root"));
    write_much(&cluster);

    cluster.remove(old);
    cluster.add(new, true);
    let other = cluster.serving()[0];
    assert_ne!(other, new);
    let rights = [other, new].map(|member| rights(&cluster, member));
    assert!(rights[0].contains("ada") && rights[0].contains("Permission"), "{rights:?}");
    assert_eq!(rights[0], rights[1]);

    until("an answer for ada", async || read(&cluster, new, FRUIT, Some(&ada)).await.ok());
    for (key, token, reason) in [
        ("large/1", Some(ada.as_str()), "permission denied"),
        (FRUIT, None, "user name is empty"),
        (FRUIT, Some("of nobody"), "invalid auth token"),
    ] {
        until(reason, async || {
            let refused = read(&cluster, new, key, token).await.err()?;
            refused.message().contains(reason).then_some(())
        });
    }
    let later = log_in(&cluster, new, "ada");
    until("an answer of another member", async || {
        read(&cluster, other, FRUIT, Some(&later)).await.ok()
    });
}
