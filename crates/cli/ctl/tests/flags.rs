//! `metastorectl` knows every command and flag of etcdctl.

use std::path::Path;
use std::process::Command;

use testkit::finished::run;
use testkit::programs::go_program;

/// The help of a command, or `None` if there is no such command.
fn help(program: &Path, words: &[String]) -> Option<String> {
    let finished = run(Command::new(program).args(words).arg("--help"), b"").expect("it starts");
    (finished.code == Some(0)).then(|| String::from_utf8_lossy(&finished.stdout).into_owned())
}

/// The commands that a help lists: `  put    Puts the given key into the store`.
fn commands(help: &str) -> impl Iterator<Item = &str> {
    help.lines().filter_map(|line| {
        let (name, description) = line.strip_prefix("  ")?.split_once(' ')?;
        let is_name = name.chars().all(|letter| letter.is_ascii_lowercase() || letter == '-');
        // `help` is followed by the name of a command, and the others are lines about the usage.
        let is_command = is_name && !["", "help", "etcdctl"].contains(&name);
        (is_command && !description.is_empty()).then_some(name)
    })
}

/// The flags that a help lists, with a value: `  -w, --write-out string   set the output format`.
fn flags(help: &str) -> impl Iterator<Item = String> {
    help.lines().filter_map(|line| {
        let (_, flag) = line.split_once("--").filter(|(before, _)| before.len() <= 6)?;
        let mut words = flag.split(' ');
        // The usage of `put` has one without a name.
        let name = words.next().filter(|name| !name.is_empty())?;
        Some(match words.next()? {
            // A switch has only a description.
            "" => format!("--{name}"),
            "duration" => format!("--{name}=1s"),
            _ => format!("--{name}=1"),
        })
    })
}

#[test]
#[ignore = "make test-full runs it: it needs Go"]
fn every_command_and_flag_of_etcdctl_is_known() {
    let Some(etcdctl) = go_program("etcdctl") else { return };
    let folder = tempfile::tempdir().expect("make a directory");
    let subject = folder.path().join("etcdctl");
    std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_metastorectl"), &subject).expect("make a link");
    let options = run(Command::new(&etcdctl).arg("options"), b"").expect("it starts");
    let options: Vec<String> = flags(&String::from_utf8_lossy(&options.stdout)).collect();
    let (mut commands_count, mut flags_count) = (0, 0);
    let mut unseen = vec![vec![]];
    while let Some(words) = unseen.pop() {
        let text = help(&etcdctl, &words).expect("it is listed");
        // Only the commands of the first level have others.
        if words.len() < 2 && words.first().is_none_or(|name| name != "completion") {
            unseen.extend(commands(&text).map(|name| [&words[..], &[name.to_owned()]].concat()));
        }
        let of_command = if words.is_empty() { options.clone() } else { flags(&text).collect() };
        for flag in &of_command {
            let line = [&words[..], std::slice::from_ref(flag)].concat();
            assert!(help(&subject, &line).is_some(), "{} is not known", line.join(" "));
        }
        assert!(help(&subject, &words).is_some(), "{} is not known", words.join(" "));
        commands_count += 1;
        flags_count += of_command.len();
    }
    assert!(commands_count > 50 && flags_count > 80, "{commands_count} {flags_count}");
    assert!(help(&subject, &["get".to_owned(), "--none".to_owned()]).is_none());
}
