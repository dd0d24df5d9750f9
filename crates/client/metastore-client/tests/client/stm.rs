//! The isolation levels: which changes of others repeat a transaction, and which are seen in it.

use metastore_client::concurrency::Isolation;
use metastore_client::{Client, KeyRange};
use testkit::Cluster;

const LEVELS: [Isolation; 4] = [
    Isolation::SerializableSnapshot,
    Isolation::Serializable,
    Isolation::RepeatableReads,
    Isolation::ReadCommitted,
];

/// Another program changes a key in the first attempt, after `read` was read. Returns the number of attempts, and the
/// value of `later` in the first one.
async fn attempts(client: &Client, isolation: Isolation, changed: &str) -> (u32, String) {
    for key in ["read", "later", "written"] {
        client.put(key, "old").await.unwrap();
    }
    let (mut count, mut seen) = (0, String::new());
    let mut stm = client.stm(isolation);
    loop {
        count += 1;
        stm.get("read").await.unwrap();
        if count == 1 {
            client.put(changed, "new").await.unwrap();
            let later = stm.get("later").await.unwrap().expect("it exists");
            seen = String::from_utf8_lossy(&later).into_owned();
        }
        stm.put("written", "mine");
        if stm.commit().await.unwrap() {
            break;
        }
    }
    let written = client.get("written").await.unwrap();
    assert_eq!(written.first().unwrap().value, "mine");
    (count, seen)
}

#[tokio::test]
async fn each_level_repeats_for_its_conflicts() {
    let cluster = Cluster::single(&[]);
    let client = cluster.client().await;
    let (old, new) = ("old".to_owned(), "new".to_owned());
    for (changed, expected) in [
        ("read", [(2, &old), (2, &old), (2, &old), (1, &old)]),
        ("written", [(2, &old), (1, &old), (1, &old), (1, &old)]),
        // The later read belongs to the snapshot of the first one, or is the newest value.
        ("later", [(2, &old), (2, &old), (1, &new), (1, &new)]),
    ] {
        for (level, (count, seen)) in LEVELS.into_iter().zip(expected) {
            let actual = attempts(&client, level, changed).await;
            assert_eq!(actual, (count, seen.clone()), "{level:?}, {changed} was changed");
        }
    }
}

#[tokio::test]
async fn transfers_at_the_same_time_keep_the_sum() {
    let cluster = Cluster::single(&[]);
    let client = cluster.client().await;
    for account in 0..4 {
        client.put(format!("account/{account}"), "100").await.unwrap();
    }
    let number = |value: Option<bytes::Bytes>| {
        let value = value.expect("the account exists");
        String::from_utf8_lossy(&value).parse::<i64>().expect("a number")
    };
    let transfers: Vec<_> = (0..8)
        .map(|worker: usize| {
            let client = client.clone();
            tokio::spawn(async move {
                for round in 0..5 {
                    let [from, to] = [worker, worker + 1 + round % 3]
                        .map(|account| format!("account/{}", account % 4));
                    let mut stm = client.stm(LEVELS[round % 3]);
                    loop {
                        let has = number(stm.get(from.as_str()).await.unwrap());
                        let gets = number(stm.get(to.as_str()).await.unwrap());
                        stm.put(from.as_str(), (has - 1).to_string());
                        stm.put(to.as_str(), (gets + 1).to_string());
                        if stm.commit().await.unwrap() {
                            break;
                        }
                    }
                }
            })
        })
        .collect();
    for transfer in transfers {
        transfer.await.unwrap();
    }
    let accounts = client.get(KeyRange::prefix("account/")).await.unwrap();
    let sum: i64 = accounts.kvs.iter().map(|kv| number(Some(kv.value.clone()))).sum();
    assert_eq!(sum, 400);
}

#[tokio::test]
async fn a_transaction_sees_its_own_writes_and_can_be_abandoned() {
    let cluster = Cluster::single(&[]);
    let client = cluster.client().await;
    client.put("a", "1").await.unwrap();
    let mut stm = client.stm(Isolation::default());
    stm.put("a", "2");
    assert_eq!(stm.get("a").await.unwrap().unwrap(), "2");
    stm.delete("a");
    assert_eq!(stm.get("a").await.unwrap(), None);
    drop(stm);
    assert_eq!(client.get("a").await.unwrap().first().unwrap().value, "1");
}
