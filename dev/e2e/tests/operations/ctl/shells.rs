//! What makes typing easier: saved options, completion and manual pages.

use std::io::ErrorKind;
use std::process::Command;

use testkit::finished::run;
use testkit::programs::metastorectl;

use crate::ctl::member::Member;

#[test]
fn saved_options_name_the_cluster() {
    for member in Member::each() {
        let home = tempfile::tempdir().expect("make a folder");
        let run = |line: &str| {
            let mut command = member.command(line);
            command.env("HOME", home.path()).env_remove("ETCDCTL_ENDPOINTS");
            let finished = run(&mut command, b"").expect("it starts");
            String::from_utf8_lossy(&[finished.stdout, finished.stderr].concat()).into_owned()
        };
        let address = member.server.address;
        let saved = format!("  default\n* test --endpoints={address}\n");
        assert_eq!(run(&format!("use test --endpoints={address}")), saved);
        assert_eq!(run("put a 1"), "OK\n");
        assert_eq!(run("use default"), saved.replace("* ", "  ").replacen("  ", "* ", 1));
        assert_eq!(run("get a --context test"), "a\n1\n");
        let unknown = "Error: no options are saved as \"none\"\nHint: Known are: test.\n";
        assert_eq!(run("get a --context none"), unknown);
        assert_eq!(run("use test --delete"), "* default\n");
    }
}

#[test]
fn keys_and_members_are_completed() {
    for member in Member::each() {
        for line in ["put app/a/1 x", "put app/a/2 x", "put app/b x", "put /c x"] {
            member.run(line);
        }
        let complete = |line: &str| {
            let words = format!("-- metastorectl {line}");
            let index = line.split(' ').count().to_string();
            let mut command = member.command(&words);
            command.env("METASTORECTL_COMPLETE", "bash").env("_CLAP_COMPLETE_INDEX", index);
            let finished = run(&mut command, b"").expect("it starts");
            assert_eq!(String::from_utf8_lossy(&finished.stderr), "");
            String::from_utf8_lossy(&finished.stdout).into_owned()
        };
        assert!(complete("get ").starts_with("/\napp/\n--"));
        assert_eq!(complete("get a"), "app/");
        assert_eq!(complete("get app/"), "app/a/\napp/b");
        assert_eq!(complete("get --hex app/a/"), "app/a/1\napp/a/2");
        assert_eq!(complete("hist"), "history");
        let members = member.run("member list");
        let id = members.split(',').next().expect("an id");
        assert_eq!(complete(&format!("member remove {}", &id[..4])), id);
        let script = member.run("completion bash");
        assert!(script.contains("complete -o nospace"), "{script}");
    }
}

#[test]
fn every_command_has_a_manual_page() {
    let folder = tempfile::tempdir().expect("make a folder");
    let mut command = Command::new(metastorectl());
    let finished = run(command.arg("man").arg(folder.path()), b"").expect("it starts");
    assert_eq!(finished.code, Some(0));
    let page = std::fs::read_to_string(folder.path().join("metastorectl-member-remove.1"));
    assert!(page.expect("a page").contains("Removes a member"));
}

/// The words that a shell offers, after it has read the script of `completion`.
#[test]
fn shells_complete_with_the_script() {
    const BASH: &str = r#"
        source <("$0" completion bash)
        COMP_WORDS=(metastorectl get app/) COMP_CWORD=2
        _clap_complete_metastorectl metastorectl app/ get
        printf '%s\n' "${COMPREPLY[@]}""#;
    const FISH: &str = r#"
        $program completion fish | source
        complete --do-complete "metastorectl get app/""#;
    // The functions of zsh that show candidates work only in its line editor.
    const ZSH: &str = r#"
        compdef() { completer=$1 }
        _describe() { print -l -- "${(@P)3}" }
        eval "$($program completion zsh)"
        words=(metastorectl get app/) CURRENT=3
        $completer"#;
    for member in Member::each() {
        for line in ["put app/a/1 x", "put app/b x", "put other x"] {
            member.run(line);
        }
        let program = metastorectl().to_str().expect("a text");
        let shells: [(&str, &[&str]); 3] = [
            ("bash", &["--norc", "-c", BASH, program]),
            ("fish", &["--no-config", "-c", FISH]),
            ("zsh", &["-f", "-c", ZSH]),
        ];
        // fish creates folders there.
        let home = tempfile::tempdir().expect("make a folder");
        for (shell, arguments) in shells {
            let mut command = Command::new(shell);
            command.args(arguments).env("program", program).env("HOME", home.path());
            command.env("ETCDCTL_ENDPOINTS", member.server.address.to_string());
            match run(&mut command, b"") {
                Ok(finished) => {
                    let text = String::from_utf8_lossy(&finished.stdout);
                    // zsh adds the slash when it inserts the word.
                    let folder = if shell == "zsh" { "app/a" } else { "app/a/" };
                    assert_eq!(text, format!("{folder}\napp/b\n"), "{shell}");
                }
                Err(error) if error.kind() == ErrorKind::NotFound => {
                    testkit::programs::skipped::<()>(&format!("there is no {shell}"));
                }
                Err(error) => panic!("{shell}: {error}"),
            }
        }
    }
}
