//! Nothing continues in the background after its owner was dropped.

use metastore_client::KeyRange;
use metastore_client::concurrency::{Election, Mutex, Session};
use testkit::Cluster;
use testkit::PATIENCE;
use tokio::runtime::Handle;
use tokio::time::timeout;

#[tokio::test]
async fn no_task_is_left_behind() {
    let cluster = Cluster::three();
    let alive_tasks = || Handle::current().metrics().num_alive_tasks();
    let before = alive_tasks();
    {
        let client = cluster.client().await;
        let session = Session::start(&client).await.unwrap();
        let _lock = Mutex::new(&session, "lock").lock().await.unwrap();
        let _leadership = Election::new(&session, "election").campaign("me").await.unwrap();
        let _watcher = client.watch(KeyRange::all()).await.unwrap();
        let lease = client.grant(PATIENCE).await.unwrap();
        let _alive = client.keep_alive(lease.id).await.unwrap();
        assert!(alive_tasks() > before);
    }
    let ended = async {
        while alive_tasks() > before {
            tokio::task::yield_now().await;
        }
    };
    timeout(PATIENCE, ended).await.unwrap_or_else(|_| panic!("{} tasks", alive_tasks()));
}
