//! Moves from a running etcd to MetaStore and back, while clients write.
//!
//! ```text
//! etcd ── snapshot ──▶ MetaStore, which follows ── migrate --cutover ──▶ MetaStore takes writes
//! etcd ◀── migrate --cutover ── etcd, restored from a snapshot ◀────────────────┘
//! ```

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use compat::process::Server;
use e2e::binaries;

use crate::migration::{Tools, replace_data, with_content};

#[test]
fn a_running_etcd_is_replaced_and_comes_back() {
    let Some(binaries) = binaries::find() else { return };
    let folder = tempfile::tempdir().expect("a folder");
    let tools = Tools { binaries, folder: folder.path() };
    let etcd = with_content(&tools, &binaries.etcd, &[]);
    let put =
        |server: &Server, key: &str| tools.etcdctl(server, &format!("--user=root:pw put {key} x"));
    tools.etcdctl(&etcd, "--user=root:pw snapshot save etcd.db");
    // The deletion changes more keys at one revision than a transaction may.
    for half in ["a", "b"] {
        let puts: String = (0..100).map(|index| format!("put many/{half}{index} x\n")).collect();
        let output = tools.etcdctl_with(&etcd, "--user=root:pw txn", &format!("\n{puts}\n\n"));
        assert!(output.starts_with("SUCCESS"), "{output}");
    }
    assert_eq!(tools.etcdctl(&etcd, "--user=root:pw del many/ --prefix"), "200\n");

    let subject = tools.follower("etcd.db");
    let refused = put(&subject, "early");
    assert!(refused.contains("follows another one"), "{refused}");

    let add = "--user=root:pw member add other --learner --peer-urls=http://127.0.0.1:1";
    let added = tools.etcdctl(&subject, add);
    let id = added.split_whitespace().nth(1).expect("the id of the member");
    let removed = tools.etcdctl(&subject, &format!("--user=root:pw member remove {id}"));
    assert!(removed.contains("removed from cluster"), "{added}{removed}");

    let written = cut_over(&tools, &etcd, &subject);
    assert_eq!(put(&subject, "after"), "OK\n");
    let found = tools.etcdctl(&subject, "--user=root:pw get live/ --prefix --keys-only");
    let found: Vec<&str> = found.lines().filter(|line| !line.is_empty()).collect();
    assert!(written.iter().all(|key| found.contains(&key.as_str())), "{written:?}\n{found:?}");

    tools.etcdctl(&subject, "--user=root:pw snapshot save metastore.db");
    put(&subject, "later");
    let mut back = Server::start(&binaries.etcd, &[]).expect("it starts");
    replace_data(&mut back, |data_dir: &Path| {
        tools.etcdutl(&format!("snapshot restore metastore.db --data-dir {}", data_dir.display()))
    });
    cut_over(&tools, &subject, &back);
    assert_eq!(put(&back, "home"), "OK\n");
}

/// Moves the clients from one server to the other. Returns the keys that a client has written meanwhile.
fn cut_over(tools: &Tools<'_>, from: &Server, to: &Server) -> Vec<String> {
    let is_done = AtomicBool::new(false);
    let address = from.address;
    assert_eq!(tools.etcdctl(from, "--user=root:pw put live/0 1"), "OK\n");
    let written = std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let mut written = vec!["live/0".to_owned()];
            while !is_done.load(Ordering::Relaxed) {
                let key = format!("live/{}", written.len());
                let line = format!("--user=root:pw put {key} 1");
                if tools.etcdctl_at(address, &line, "") != "OK\n" {
                    break;
                }
                written.push(key);
            }
            written
        });
        let output = tools.cut_over(from, to, &["--user=root:pw"]);
        is_done.store(true, Ordering::Relaxed);
        assert!(output.contains("both have the hash"), "{output}");
        writer.join().expect("it ends after a refused write")
    });
    let refused = tools.etcdctl(from, "--user=root:pw put live/late 1");
    assert!(refused.contains("corrupt cluster"), "{refused}");
    tools.compare(to, &tools.answers(from));
    written
}
