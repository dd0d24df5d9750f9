//! Reads `calls.txt`. Its first lines explain the format.

use anyhow::{Context as _, bail};

/// What the protocol files do not say about a call.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Call {
    /// `KV.Put`
    pub(super) name: String,
    pub(super) permission: String,
    pub(super) errors: Vec<String>,
    /// A paragraph before the example; empty if there is none.
    pub(super) note: String,
    /// Commands and their output.
    pub(super) example: String,
}

pub(super) fn parse(text: &str) -> anyhow::Result<Vec<Call>> {
    let (_, entries) = text.split_once("output\n\n").context("the explanation of the format")?;
    entries.split("\n\n").map(parse_call).collect()
}

fn parse_call(entry: &str) -> anyhow::Result<Call> {
    let mut lines = entry.trim_end().lines();
    let name = lines.next().context("an empty entry")?;
    let mut call = Call { name: name.to_owned(), ..Call::default() };
    for line in lines {
        if !call.example.is_empty() || line.starts_with("$ ") {
            call.example += line;
            call.example.push('\n');
        } else if let Some(permission) = line.strip_prefix("permission ") {
            permission.clone_into(&mut call.permission);
        } else if let Some(error) = line.strip_prefix("error ") {
            call.errors.push(error.to_owned());
        } else if let Some(note) = line.strip_prefix("note ") {
            note.clone_into(&mut call.note);
        } else {
            bail!("{name}: {line}");
        }
    }
    Ok(call)
}

#[test]
fn an_entry_has_errors_and_an_example() {
    let text = "… output\n\nKV.Put\npermission write\nerror no\nnote See.\n$ put a 1\nOK\n\nHealth.Check\npermission everybody\n";
    let calls = parse(text).expect("well formed");
    assert_eq!(calls[0].errors, ["no"]);
    assert_eq!(calls[0].note, "See.");
    assert_eq!(calls[0].example, "$ put a 1\nOK\n");
    assert_eq!(
        (calls[1].name.as_str(), calls[1].permission.as_str()),
        ("Health.Check", "everybody")
    );
    parse("output\n\nKV.Put\nnonsense\n").expect_err("an unknown line");
}
