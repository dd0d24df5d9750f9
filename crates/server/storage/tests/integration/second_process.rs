//! Only one process can use a data directory.

use std::path::Path;
use std::process::Command;

use state::{ClusterId, MemberId};
use storage::data_dir::{DataDir, DataDirError, Stamp};

fn open(path: &Path) -> Result<DataDir, DataDirError> {
    DataDir::open(path, &Stamp::new("memory", ClusterId(0xc1), MemberId(0xa1)))
}

/// Runs as the test, and as the second process that the test starts.
#[test]
fn a_second_process_is_refused() {
    const PATH: &str = "STORAGE_TEST_SECOND_PROCESS";
    if let Some(path) = std::env::var_os(PATH) {
        assert_eq!(
            open(Path::new(&path)).expect_err("the directory is in use").to_string(),
            format!("data directory {} is in use by another process", path.display())
        );
        return;
    }
    let folder = tempfile::tempdir().expect("temporary folder");
    let first = open(folder.path()).expect("create");
    let second = || {
        Command::new(std::env::current_exe().expect("the path of this program"))
            .args(["--exact", "second_process::a_second_process_is_refused"])
            .env(PATH, folder.path())
            .output()
            .expect("start this program again")
    };
    let output = second();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
    // Now the second process can open the directory, and its assertion fails.
    drop(first);
    assert!(!second().status.success());
    drop(open(folder.path()).expect("open it again"));
}
