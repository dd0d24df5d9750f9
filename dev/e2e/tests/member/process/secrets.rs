//! Passwords, tokens and values appear nowhere but where they belong: not in the log, the audit log, metrics, errors or, if the data
//! directory is encrypted, in its files and in the scheduled backups. A test of `frontend` looks for them after a panic.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use metastore_proto::etcdserverpb as pb;
use metastore_proto::etcdserverpb::auth_client::AuthClient;
use testkit::Member;
use testkit::PATIENCE;
use testkit::client::put;
use testkit::finished::run;
use testkit::http1;
use tonic::Request;

const PASSWORD: &str = "canary-password-58201";
const WRONG_PASSWORD: &str = "canary-mistyped-73114";
const VALUE: &str = "canary-value-90377";
const KEY: &str = "canary-key-11829";

/// The files below `folder` that contain `text`.
fn files_with(folder: &Path, text: &str) -> String {
    let mut grep = Command::new("grep");
    grep.args(["--recursive", "--files-with-matches", "--text", "--fixed-strings", text])
        .arg(folder);
    let found = run(&mut grep, b"").expect("grep runs");
    String::from_utf8(found.stdout).expect("names of files")
}

/// Waits until the backups in `store` contain this revision.
async fn wait_for_backup(store: &Path, revision: i64) {
    let deadline = Instant::now() + PATIENCE;
    let list = |folder: &Path| {
        let files = std::fs::read_dir(folder).into_iter().flatten();
        files.map(|file| file.expect("a file").path()).collect::<Vec<_>>()
    };
    let is_there = |file: &std::path::PathBuf| {
        let name = file.file_name().and_then(|name| name.to_str()).expect("a text");
        // Unfinished files have another ending.
        let is_whole = name.ends_with(".full") || name.ends_with(".increment");
        is_whole && name[..20].parse::<i64>().expect("a revision") >= revision
    };
    while !list(store).iter().flat_map(|cluster| list(cluster)).any(|file| is_there(&file)) {
        assert!(Instant::now() < deadline, "no backup with revision {revision}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test]
async fn secrets_do_not_leave_their_place() {
    for is_encrypted in [true, false] {
        use_secrets(is_encrypted).await;
    }
}

async fn use_secrets(is_encrypted: bool) {
    let keys = tempfile::tempdir().expect("make a folder");
    let key = keys.path().join("key");
    std::fs::write(&key, "5a".repeat(32)).expect("write the key");
    let key = format!("--encryption-key-file={}", key.display());
    let flags = [
        "--log-level=debug",
        "--log-outputs=stderr,log",
        "--audit-log=audit",
        "--audit-log-level=all",
        "--backup-store=backups",
        "--backup-increment-interval=100ms",
    ];
    let encryption = if is_encrypted { key.as_str() } else { "--unsafe-no-fsync" };
    let mut member = Member::start(&[&flags[..], &["--bcrypt-cost=4", encryption]].concat());
    let mut auth = AuthClient::new(member.channel().await);
    let user = pb::AuthUserAddRequest {
        name: "root".to_owned(),
        password: PASSWORD.to_owned(),
        ..pb::AuthUserAddRequest::default()
    };
    auth.user_add(user).await.expect("add a user");
    let (user, role) = ("root".to_owned(), "root".to_owned());
    auth.user_grant_role(pb::AuthUserGrantRoleRequest { user, role }).await.expect("grant");
    auth.auth_enable(pb::AuthEnableRequest {}).await.expect("enable authentication");
    let login = |password: &str| pb::AuthenticateRequest {
        name: "root".to_owned(),
        password: password.to_owned(),
    };
    let refused = auth.authenticate(login(WRONG_PASSWORD)).await.expect_err("a wrong password");
    let token = auth.authenticate(login(PASSWORD)).await.expect("log in").into_inner().token;

    let mut kv = member.kv().await;
    let mut request = Request::new(put(KEY, VALUE));
    request.metadata_mut().insert("token", token.parse().expect("a header"));
    let written = kv.put(request).await.expect("put").into_inner();
    let mut request = Request::new(put("", VALUE));
    request.metadata_mut().insert("token", token.parse().expect("a header"));
    let invalid = kv.put(request).await.expect_err("a put without a key");
    let metrics = http1::get(member.client_port, "/metrics").1;
    let backups = member.folder().join("backups");
    wait_for_backup(&backups, written.header.expect("a header").revision).await;
    member.stop();

    let folder = member.folder();
    assert_ne!(files_with(folder, KEY), "", "the audit log names keys");
    let audit = std::fs::read_to_string(folder.join("audit")).expect("the audit log");
    assert_eq!(audit.matches("\"UserAdd\"").count(), 1, "one line for each new user: {audit}");
    for secret in [PASSWORD, WRONG_PASSWORD, VALUE, &token] {
        // Values are what a data directory is for.
        if is_encrypted || secret != VALUE {
            assert_eq!(files_with(folder, secret), "", "files with {secret}");
        }
        for shown in [&metrics, &format!("{refused:?}"), &format!("{invalid:?}")] {
            assert!(!shown.contains(secret), "{secret} in {shown}");
        }
    }
    // Without encryption, the same search finds the key: otherwise it would prove nothing.
    for folder in [member.data_dir(), backups] {
        assert_eq!(files_with(&folder, KEY).is_empty(), is_encrypted, "{}", folder.display());
    }
}
