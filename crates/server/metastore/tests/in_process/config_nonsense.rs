//! Random settings never make the program panic.

use config::{Config, flags};
use fastrand::Rng;
use metastore::cli::{Outcome, decide};

/// Parts of valid values: text made of them gets past the first checks of the parsers.
const PIECES: [&str; 40] = [
    "-",
    "--",
    "=",
    "",
    " ",
    ",",
    ":",
    "/",
    "://",
    "http",
    "unix",
    "[",
    "]",
    "::1",
    "localhost",
    "@",
    "%",
    "*",
    "0",
    "00",
    "0x",
    "_",
    "9",
    "18446744073709551615",
    "-1",
    ".",
    "h",
    "ms",
    "\u{b5}s",
    "\u{3bc}",
    "true",
    "AllAlpha",
    "{",
    "}",
    "\n",
    "\t",
    "\"",
    "a: ",
    "- ",
    "\u{1f980}",
];

fn random_text(rng: &mut Rng, pieces: usize) -> String {
    (0..rng.usize(0..=pieces)).map(|_| PIECES[rng.usize(0..PIECES.len())]).collect()
}

#[test]
fn random_flags_and_variables_cause_no_panic() {
    let names: Vec<&str> = flags::all().chain(flags::RETIRED).map(|flag| flag.name).collect();
    let mut rng = Rng::with_seed(7);
    let mut outcomes = [0_u32; 3];
    for _ in 0..5_000 {
        let mut name = || names[rng.usize(0..names.len())];
        let (flag, variable) =
            (name(), format!("ETCD_{}", name().to_uppercase().replace('-', "_")));
        // The other test covers files.
        if flag == "config-file" || variable == "ETCD_CONFIG_FILE" {
            continue;
        }
        let words = ["metastore".to_owned(), format!("--{flag}={}", random_text(&mut rng, 5))];
        let words =
            words.into_iter().chain([random_text(&mut rng, 2)]).filter(|word| !word.is_empty());
        let variables = [(variable, random_text(&mut rng, 5))];
        match decide(words.map(Into::into), &variables) {
            Outcome::Start(..) => outcomes[0] += 1,
            Outcome::Print { code, stderr, .. } => {
                assert!(code == 0 || !stderr.is_empty(), "an error has a message");
                outcomes[usize::from(code.min(2))] += u32::from(code != 0);
            }
            command @ (Outcome::Backup(_)
            | Outcome::Offline(_)
            | Outcome::Ctl(_)
            | Outcome::Setup(_)
            | Outcome::Version(_)) => {
                panic!("random words are no command: {command:?}")
            }
        }
    }
    assert!(outcomes.iter().all(|count| *count > 50), "some outcome was not tested: {outcomes:?}");
}

#[test]
fn random_configuration_files_cause_no_panic() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("config.yaml");
    let flag = format!("--config-file={}", path.display());
    let names: Vec<&str> = flags::all().map(|flag| flag.name).collect();
    let mut rng = Rng::with_seed(8);
    let (mut read, mut refused) = (0, 0);
    for _ in 0..500 {
        let name = names[rng.usize(0..names.len())];
        let text = format!("{name}: {}\n{}", random_text(&mut rng, 4), random_text(&mut rng, 3));
        std::fs::write(&path, text).expect("a file");
        match Config::from_flags(&[&flag]) {
            Ok(_) => read += 1,
            Err(_) => refused += 1,
        }
    }
    assert!(read > 20 && refused > 20, "{read} read, {refused} refused");
}
