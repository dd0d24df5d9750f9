//! Runs an example of the documentation against a new member.
//!
//! Two hidden lines enclose the example, and name the variables that it gets from [`Given`]:
//!
//! ```text
//! # testkit::example!(run, client = client_with_users, lock => {
//! lock.unlock().await?;
//! # });
//! ```

use std::process::{ExitCode, Termination};
use std::time::Duration;

use crate::PATIENCE;
use metastore_client::concurrency::{
    Barrier, DoubleBarrier, Election, Leadership, Lock, Mutex, Participant, PriorityQueue, Queue,
    RwMutex, Session, Stm,
};
use metastore_client::{
    Access, BatchPut, Client, KeepAlive, KeyRange, Lease, LeaseId, Member, Mirror, Pages,
    Permission, Put, Watcher,
};
use tokio::sync::OnceCell;
use tokio::time::timeout;

use crate::Cluster;

/// The time in which an example that waits for other programs reaches this wait.
const WAIT: Duration = Duration::from_millis(500);

/// Runs an example with [`run`] or [`run_until_it_waits`]. A variable comes from the method of [`Given`] with its name, or the
/// one after `=`.
#[macro_export]
macro_rules! example {
    ($run:ident, $($variable:ident $(= $method:ident)?),+ => $example:block) => {
        $crate::examples::$run(async |given| {
            $(let mut $variable = $crate::example!(@get given $($method)? $variable);)+
            $example;
            Ok::<(), metastore_client::Error>(())
        })
    };
    (@get $given:ident $method:ident $($variable:ident)?) => {
        $given.$method().await
    };
}

/// Runs an example to its end.
///
/// # Panics
/// If it fails or does not end.
pub fn run<T: Termination>(example: impl AsyncFnOnce(&Given) -> T) {
    assert_eq!(run_for(PATIENCE, example), Some(ExitCode::SUCCESS));
}

/// Runs an example that waits for other programs, or never ends.
///
/// # Panics
/// If it fails or ends.
pub fn run_until_it_waits<T: Termination>(example: impl AsyncFnOnce(&Given) -> T) {
    assert_eq!(run_for(WAIT, example), None);
}

fn run_for<T: Termination>(
    time: Duration,
    example: impl AsyncFnOnce(&Given) -> T,
) -> Option<ExitCode> {
    let cluster = Cluster::single(&["--bcrypt-cost=4"]);
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let given = Given { client: runtime.block_on(cluster.client()), session: OnceCell::new() };
    runtime
        .block_on(async move { timeout(time, example(&given)).await.ok().map(Termination::report) })
}

/// Creates the arguments of examples.
#[derive(Debug)]
pub struct Given {
    client: Client,
    /// For locks and elections, which end with it.
    session: OnceCell<Session>,
}

impl Given {
    pub async fn client(&self) -> Client {
        self.client.clone()
    }

    /// The member has the users and roles that examples name.
    pub async fn client_with_users(&self) -> Client {
        let auth = self.client.auth();
        for user in ["alice", "bob", "backup"] {
            auth.add_user(user, "secret").await.expect("a new user");
        }
        for role in ["alice", "support", "trainee", "monitoring", "shop"] {
            auth.add_role(role).await.expect("a new role");
        }
        auth.grant_role("alice", "support").await.expect("both exist");
        let carts = Permission::new(Access::Read, KeyRange::prefix("carts/"));
        auth.grant_permission("shop", carts).await.expect("the role exists");
        self.client.clone()
    }

    /// The member has more than a thousand revisions.
    pub async fn client_with_history(&self) -> Client {
        let puts = (0..1100).map(|number| Put::new(format!("users/{number}"), ""));
        self.client.batch_put(BatchPut::new(puts)).await.expect("written");
        self.client.clone()
    }

    /// A learner that does not run.
    pub async fn learner(&self) -> Member {
        self.client.cluster().add_learner(["http://127.0.0.1:1"]).await.expect("added")
    }

    pub async fn lease(&self) -> Lease {
        self.client.grant(PATIENCE).await.expect("granted")
    }

    pub async fn keep_alive(&self) -> KeepAlive {
        self.client.keep_alive(self.lease().await.id).await.expect("renewed")
    }

    /// It has one event.
    pub async fn watcher(&self) -> Watcher {
        let watcher = self.client.watch("a").await.expect("created");
        self.client.put("a", "1").await.expect("written");
        watcher
    }

    pub async fn session(&self) -> Session {
        Session::start(&self.client).await.expect("started")
    }

    pub async fn lock(&self) -> Lock {
        Mutex::new(self.kept_session().await, "lock").lock().await.expect("free")
    }

    pub async fn leadership(&self) -> Leadership {
        Election::new(self.kept_session().await, "election").campaign("me").await.expect("elected")
    }

    pub async fn participant(&self) -> Participant {
        DoubleBarrier::new(self.kept_session().await, "barrier", 1).enter().await.expect("entered")
    }

    pub async fn lease_id(&self) -> LeaseId {
        self.lease().await.id
    }

    pub async fn pages(&self) -> Pages {
        self.client_with_history().await.pages(KeyRange::all())
    }

    pub async fn mirror(&self) -> Mirror {
        self.client.mirror("a")
    }

    pub async fn stm(&self) -> Stm {
        self.client.stm(Default::default())
    }

    pub async fn barrier(&self) -> Barrier {
        Barrier::new(&self.client, "a")
    }

    pub async fn queue(&self) -> Queue {
        Queue::new(&self.client, "a")
    }

    pub async fn priority_queue(&self) -> PriorityQueue {
        PriorityQueue::new(&self.client, "a")
    }

    pub async fn rw_mutex(&self) -> RwMutex {
        RwMutex::new(self.kept_session().await, "a")
    }

    /// A session that lasts as long as the example.
    pub async fn kept_session(&self) -> &Session {
        self.session.get_or_init(|| self.session()).await
    }
}

#[test]
fn an_example_that_fails_is_found() {
    let revoke = async |given: &Given| given.client.revoke(LeaseId(1)).await;
    assert_eq!(run_for(PATIENCE, revoke), Some(ExitCode::FAILURE));
}
