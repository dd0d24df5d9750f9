//! Runs `metastore check` and `metastore repair`.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use crate::history::Keys;
use crate::image::Image;
use crate::machine::Machine;
use crate::promises::{self, Expected};

const BACKUP: &str = "saved.db";

struct Output {
    is_success: bool,
    stdout: String,
    /// Both outputs.
    text: String,
}

/// Returns whether `check` passes the files of the machine.
pub(crate) fn check(machine: &Machine) -> Result<bool> {
    Ok(run(machine, &["check", &machine.data_dir_flag()])?.is_success)
}

/// Judges what `repair` makes of these files, which the machine has. Returns the outcome.
pub(crate) fn repair(machine: &Machine, files: &Image, expected: Expected) -> Result<&'static str> {
    let backup = machine.folder.path().join(BACKUP);
    if backup.exists() {
        fs::remove_file(backup)?;
    }

    let output = run(machine, &["repair", &machine.data_dir_flag(), BACKUP])?;
    let saved = output.is_success.then(|| read_backup(machine)).transpose();
    let saved = saved.context("repair saves a backup that cannot be read")?;

    promises::saves_what_is_left(saved.as_ref(), &output.text, expected)?;
    promises::changes_nothing(files, &machine.image()?).context("repair changes files")?;

    Ok(match saved {
        Some(keys) if keys.revision >= expected.acknowledged => "repair saves every write",
        Some(_) => "repair saves a part",
        None => "repair refuses",
    })
}

/// The revision of the saved state in an undamaged directory.
pub(crate) fn saved_revision(machine: &Machine) -> Result<i64> {
    let output = run(machine, &["check", &machine.data_dir_flag(), "-w", "json"])?;
    ensure!(output.is_success, "check rejects an undamaged directory: {}", output.text);

    let report: Value = serde_json::from_str(&output.stdout)?;
    report["state"]["revision"].as_i64().context("check names no revision")
}

fn read_backup(machine: &Machine) -> Result<Keys> {
    let output = run(machine, &["snapshot", "keys", BACKUP])?;
    ensure!(output.is_success, "{}", output.text);

    let lines =
        output.stdout.lines().map(serde_json::from_str).collect::<Result<Vec<Value>, _>>()?;
    let (head, keys) = lines.split_first().context("there is no output")?;
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();

    Ok(Keys {
        revision: head["revision"].as_i64().context("there is no revision")?,
        values: keys.iter().map(|line| (text(&line["key"]), text(&line["value"]))).collect(),
    })
}

fn run(machine: &Machine, arguments: &[&str]) -> Result<Output> {
    let finished = testkit::finished::run(&mut machine.command(arguments), b"")?;
    let stdout = String::from_utf8_lossy(&finished.stdout).into_owned();
    let text = format!("{stdout}{}", String::from_utf8_lossy(&finished.stderr));

    promises::ends_in_order(finished.code, &text)?;
    Ok(Output { is_success: finished.code == Some(0), stdout, text })
}
