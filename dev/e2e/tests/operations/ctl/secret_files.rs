//! Files with secrets, as editors and shells save them.

use std::path::Path;

use testkit::Member;
use testkit::certificate::Certificate;
use testkit::finished::run;
use testkit::programs::{bare, metastorectl};

const ENABLE: &str = "auth enable --root-password-file=password";

#[track_caller]
fn ctl(member: &Member, line: &str, input: &[u8]) {
    let mut command = bare(metastorectl(), member.folder());
    command.env("ETCDCTL_ENDPOINTS", member.client_url()).args(line.split(' '));
    let finished = run(&mut command, input).expect("it starts");
    assert_eq!(finished.code, Some(0), "{line}: {}", String::from_utf8_lossy(&finished.stderr));
}

fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

#[test]
fn the_password_is_what_a_person_sees() {
    let member = Member::start(&["--bcrypt-cost=4"]);
    for file in [utf16("\u{feff}secret\r\n"), "\u{feff}secret\r\n".into(), "\nsecret\n\n".into()] {
        std::fs::write(member.folder().join("password"), &file).expect("write a file");
        ctl(&member, ENABLE, b"");
        ctl(&member, "user passwd root --interactive=false --user=root:secret", &file);
        ctl(&member, "auth disable --user=root --password-file=password", b"");
    }
}

#[test]
fn a_password_is_taken_whole_or_rejected() {
    const PHRASE: &str = "a long:pass,\tphrase=ä";
    let member = Member::start(&["--bcrypt-cost=4"]);
    std::fs::write(member.folder().join("password"), PHRASE).expect("write a file");
    ctl(&member, "user add root --interactive=false", PHRASE.as_bytes());
    ctl(&member, "auth enable", b"");

    // Each change logs in with the password that the change before it has set.
    let passwd = |program: &Path, input: &[u8]| {
        let mut command = bare(program, member.folder());
        command.env("ETCDCTL_ENDPOINTS", member.client_url()).arg(format!("--user=root:{PHRASE}"));
        command.args(["user", "passwd", "root", "--interactive=false"]);
        String::from_utf8_lossy(&run(&mut command, input).expect("it starts").stderr).into_owned()
    };
    for (text, error) in [
        (format!("{PHRASE}\r\n\r\n"), ""),
        (format!("{PHRASE}\n{PHRASE}\n"), ""),
        (format!("{PHRASE} \n"), "spaces around the password"),
        ("first\n\nsecond".to_owned(), "several lines"),
        ("long ".repeat(15), "exceeds 72 bytes"),
    ] {
        let marked = format!("\u{feff}{text}");
        for input in [utf16(&marked), marked.into_bytes(), text.into_bytes()] {
            let said = passwd(metastorectl(), &input);
            assert!(said.contains(error) && said.is_empty() == error.is_empty(), "{said}");
        }
    }
    ctl(&member, "user list --user=root --password-file=password", b"");

    let etcdctl = member.folder().join("etcdctl");
    std::os::unix::fs::symlink(metastorectl(), &etcdctl).expect("a link");
    assert_eq!(passwd(&etcdctl, b"first word\nmore\n"), "");
    ctl(&member, "user add ada:pass:word --user=root:first", b"");
    ctl(&member, "user get ada --user=ada --password=pass:word", b"");
}

#[test]
fn only_etcdctl_sets_an_empty_password() {
    let member = Member::start(&["--bcrypt-cost=4"]);
    let etcdctl = member.folder().join("etcdctl");
    std::os::unix::fs::symlink(metastorectl(), &etcdctl).expect("a link");
    ctl(&member, "user add ada:secret", b"");

    for (line, input) in [
        ("user add root --interactive=false", ""),
        ("user add bob:", ""),
        ("user passwd ada --interactive=false", "\r\n"),
    ] {
        let run_as = |program: &Path| {
            let mut command = bare(program, member.folder());
            command.env("ETCDCTL_ENDPOINTS", member.client_url()).args(line.split(' '));
            run(&mut command, input.as_bytes()).expect("it starts")
        };

        let rejected = run_as(metastorectl());
        let said = String::from_utf8_lossy(&rejected.stderr);
        assert!(rejected.code != Some(0) && said.contains("password is empty"), "{line}: {said}");

        // Adding the user would fail if the first command had added it.
        assert_eq!(run_as(&etcdctl).code, Some(0), "{line}");
    }
}

#[test]
fn an_encryption_key_is_the_same_in_each_encoding() {
    let folder = tempfile::tempdir().expect("a folder");
    let (path, key) = (folder.path().join("key"), "5a".repeat(32));
    std::fs::write(&path, &key).expect("write a file");
    let mut member = Member::start(&[&format!("--encryption-key-file={}", path.display())]);
    member.stop();
    std::fs::write(&path, utf16(&format!("\u{feff}{key}\r\n\r\n"))).expect("write a file");
    member.serve();
}

#[test]
fn a_file_that_is_not_text_has_no_password() {
    let member = Member::start(&[]);
    std::fs::write(member.folder().join("password"), b"a\0b\0\n").expect("write a file");

    for line in ["put key value --user=root --password-file=password", ENABLE] {
        let mut command = bare(metastorectl(), member.folder());
        command.env("ETCDCTL_ENDPOINTS", member.client_url()).args(line.split(' '));
        let finished = run(&mut command, b"").expect("it starts");
        assert!(
            String::from_utf8_lossy(&finished.stderr).contains("save the file as UTF-8"),
            "{line}"
        );
    }
}

#[test]
fn a_skipped_ca_in_the_bundle_of_the_system_gets_a_warning() {
    let folder = tempfile::tempdir().expect("a folder");
    let bundle = Certificate::root("ca", "").pem_with_trust_settings();
    std::fs::write(folder.path().join("bundle"), bundle).expect("write a file");
    let mut command = bare(metastorectl(), folder.path());
    let line = "get key --endpoints=unixs://missing:0 --dial-timeout=100ms --command-timeout=100ms";
    command.env("SSL_CERT_FILE", "bundle").args(line.split(' '));
    let finished = run(&mut command, b"").expect("it starts");
    assert!(String::from_utf8_lossy(&finished.stderr).contains("trust settings"));
}
