//! The members of the cluster.

use metastore_proto::calls::Method;
use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::cluster_client::ClusterClient;

use crate::client::Client;
use crate::connection::{Rpc, send};
use crate::error::Error;

/// The number of a member. It is printed in hexadecimal, as in `etcdctl`.
///
/// ```
/// use metastore_client::MemberId;
///
/// assert_eq!(MemberId(0xcafe).to_string(), "cafe", "as etcdctl prints it");
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MemberId(pub u64);

impl std::fmt::Display for MemberId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:x}", self.0)
    }
}

/// A member.
///
/// ```
/// # testkit::example!(run, client => {
/// for member in client.cluster().members().await? {
///     println!("{} has the address {:?}", member.name, member.client_urls);
/// }
/// # });
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Member {
    /// Its number.
    pub id: MemberId,
    /// Its name; empty until it has started.
    pub name: String,
    /// The addresses for other members.
    pub peer_urls: Vec<String>,
    /// The addresses for clients; empty until it has started.
    pub client_urls: Vec<String>,
    /// Whether it receives the data without a vote.
    pub is_learner: bool,
}

impl Member {
    fn from_message(member: pb::Member) -> Member {
        let pb::Member { id, name, peer_ur_ls, client_ur_ls, is_learner } = member;
        let (peer_urls, client_urls) = (peer_ur_ls, client_ur_ls);
        Member { id: MemberId(id), name, peer_urls, client_urls, is_learner }
    }
}

/// Lists and changes the members. See [`Client::cluster`].
///
/// ```
/// # testkit::example!(run, client => {
/// let cluster = client.cluster();
/// for member in cluster.members().await?.iter().filter(|member| member.is_learner) {
///     cluster.promote(member.id).await?;
/// }
/// # });
/// ```
#[derive(Clone, Debug)]
pub struct Cluster(Client);

impl Client {
    /// The members of the cluster.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// for member in client.cluster().members().await? {
    ///     println!("{} {} {:?}", member.id, member.name, member.client_urls);
    /// }
    /// # });
    /// ```
    #[must_use]
    pub fn cluster(&self) -> Cluster {
        Cluster(self.clone())
    }
}

impl Cluster {
    /// All members.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// let members = client.cluster().members().await?;
    /// println!("{} members have a vote", members.iter().filter(|member| !member.is_learner).count());
    /// # });
    /// ```
    ///
    /// # Errors
    /// If no member answered.
    pub async fn members(&self) -> Result<Vec<Member>, Error> {
        let request = pb::MemberListRequest { linearizable: true };
        let rpc = Rpc::of(Method::MemberList);
        let answer = self.0.call(rpc, request, send!(ClusterClient.member_list)).await?;
        Ok(answer.members.into_iter().map(Member::from_message).collect())
    }

    /// Sends requests to all members of the cluster from now on, instead of the endpoints with which the client was connected.
    /// A program that runs for long calls it after members were replaced, or regularly.
    ///
    /// ```
    /// # testkit::example!(run_until_it_waits, client => {
    /// let mut interval = tokio::time::interval(std::time::Duration::from_secs(300));
    /// loop {
    ///     interval.tick().await;
    ///     client.cluster().sync_endpoints().await?;
    /// }
    /// # });
    /// ```
    ///
    /// # Errors
    /// If no member answered, or no member has a client URL.
    pub async fn sync_endpoints(&self) -> Result<(), Error> {
        let members = self.members().await?;
        // Learners refuse most requests.
        let voters = members.into_iter().filter(|member| !member.is_learner);
        let urls = voters.filter_map(|member| member.client_urls.into_iter().next());
        self.0.connection.replace_endpoints(urls.collect())
    }

    /// Adds a member. It must then be started with the same peer URLs.
    ///
    /// ```no_run
    /// # async fn example(client: metastore_client::Client) -> Result<(), metastore_client::Error> {
    /// let member = client.cluster().add(["http://10.0.0.4:2380"]).await?;
    /// println!("member {} can be started on 10.0.0.4", member.id);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// If it was refused, for example because too few members are healthy.
    pub async fn add<U: Into<String>>(
        &self,
        peer_urls: impl IntoIterator<Item = U>,
    ) -> Result<Member, Error> {
        self.add_with(peer_urls.into_iter().map(Into::into).collect(), false).await
    }

    /// Adds a learner, which gets the data without a vote until [`Cluster::promote`].
    ///
    /// ```no_run
    /// # async fn example(client: metastore_client::Client) -> Result<(), metastore_client::Error> {
    /// let learner = client.cluster().add_learner(["http://10.0.0.5:2380"]).await?;
    /// println!("promote {} when it has all data", learner.id);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// If it was refused, for example because there is a learner already.
    pub async fn add_learner<U: Into<String>>(
        &self,
        peer_urls: impl IntoIterator<Item = U>,
    ) -> Result<Member, Error> {
        self.add_with(peer_urls.into_iter().map(Into::into).collect(), true).await
    }

    async fn add_with(&self, peer_ur_ls: Vec<String>, is_learner: bool) -> Result<Member, Error> {
        let request = pb::MemberAddRequest { peer_ur_ls, is_learner };
        let rpc = Rpc::of(Method::MemberAdd);
        let answer = self.0.call(rpc, request, send!(ClusterClient.member_add)).await?;
        answer.member.map(Member::from_message).ok_or(Error::Protocol { what: "no member" })
    }

    /// Removes a member.
    ///
    /// ```
    /// # testkit::example!(run, client => {
    /// let cluster = client.cluster();
    /// let members = cluster.members().await?;
    /// if let Some(broken) = members.iter().find(|member| member.name == "db3") {
    ///     cluster.remove(broken.id).await?;
    /// }
    /// # });
    /// ```
    ///
    /// # Errors
    /// If it was refused, for example because too few members would be left.
    pub async fn remove(&self, id: MemberId) -> Result<(), Error> {
        let request = pb::MemberRemoveRequest { id: id.0 };
        let rpc = Rpc::of(Method::MemberRemove);
        self.0.call(rpc, request, send!(ClusterClient.member_remove)).await.map(drop)
    }

    /// Changes the peer URLs of a member.
    ///
    /// ```no_run
    /// # async fn example(
    /// #     client: metastore_client::Client,
    /// #     moved: metastore_client::Member,
    /// # ) -> Result<(), metastore_client::Error> {
    /// client.cluster().update(moved.id, ["http://10.0.1.3:2380"]).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// If it was refused.
    pub async fn update<U: Into<String>>(
        &self,
        id: MemberId,
        peer_urls: impl IntoIterator<Item = U>,
    ) -> Result<(), Error> {
        let peer_ur_ls = peer_urls.into_iter().map(Into::into).collect();
        let request = pb::MemberUpdateRequest { id: id.0, peer_ur_ls };
        let rpc = Rpc::of(Method::MemberUpdate);
        self.0.call(rpc, request, send!(ClusterClient.member_update)).await.map(drop)
    }

    /// Gives a learner a vote.
    ///
    /// ```
    /// # testkit::example!(run, client, learner => {
    /// use metastore_client::Reason;
    ///
    /// match client.cluster().promote(learner.id).await {
    ///     Err(error) if error.reason() == Some(Reason::LearnerNotReady) => println!("not yet"),
    ///     result => result?,
    /// }
    /// # });
    /// ```
    ///
    /// # Errors
    /// [`Reason::LearnerNotReady`](crate::Reason::LearnerNotReady) until it has nearly all data.
    pub async fn promote(&self, id: MemberId) -> Result<(), Error> {
        let request = pb::MemberPromoteRequest { id: id.0 };
        let rpc = Rpc::of(Method::MemberPromote);
        self.0.call(rpc, request, send!(ClusterClient.member_promote)).await.map(drop)
    }
}
