//! Writes the calls into `docs/api.md`, and those that wait into the alerts: `cargo xtask api`.
//!
//! ```text
//! metastore-proto/proto         messages, fields, comments ─┐
//! api/calls.txt                 permissions, examples ──────┼─▶ docs/api.md, between its markers
//! api/src/error.rs              codes of the errors ────────┤
//! metastore-proto/src/calls.rs  paths of the gateway ───────┘
//!                               methods that wait ────────────▶ deploy/helm/alerts.yaml
//! ```
//!
//! A test fails if a file is not up to date, or if a call is missing in `calls.txt`. The tests of
//! the pages run the examples.

mod calls;
mod proto;
mod table;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::Path;

use anyhow::{Context as _, ensure};

use calls::Call;
use proto::{Field, Message, Method, Part, Schema};
use table::Row;

const PAGE: &str = "docs/api.md";
const BEGIN: &str = "<!-- calls: cargo xtask api -->\n";
const END: &str = "<!-- end of calls -->\n";
const ALERTS: &str = "deploy/helm/alerts.yaml";
const FILTER: &str = "grpc_method!~\"";
/// The width of the manual's pages.
const COLUMNS_MAX: usize = 140;
/// In the order of the page's imports, so that the messages of keys come first.
const PROTO_FILES: [&str; 12] = [
    "kv",
    "auth",
    "rpc",
    "v3lock",
    "v3election",
    "batch",
    "upgrade",
    "keyspaces",
    "regions",
    "repairs",
    "clients",
    "health",
];

/// Updates the files.
pub(crate) fn write(root: &Path) -> anyhow::Result<bool> {
    for (path, text) in files(root)? {
        std::fs::write(root.join(path), text).context(path)?;
    }
    Ok(true)
}

/// The path of each file, and the text that it should have.
fn files(root: &Path) -> anyhow::Result<[(&'static str, String); 2]> {
    let read = |path: &str| std::fs::read_to_string(root.join(path)).context(path.to_owned());
    let source = read("crates/client/metastore-proto/src/calls.rs")?;
    let rows = table::parse(&source)?;

    Ok([(PAGE, page(read, &rows)?), (ALERTS, alerts(&read(ALERTS)?, &rows)?)])
}

/// The alert on slow requests leaves out the methods that wait on purpose.
fn alerts(old: &str, rows: &[Row]) -> anyhow::Result<String> {
    let (before, rest) = old.split_once(FILTER).context("the filter of methods is missing")?;
    let (_, after) = rest.split_once('"').context("the filter of methods has no end")?;

    let waiting: Vec<_> = rows.iter().filter(|row| row.waits).map(|row| row.name).collect();
    Ok([before, FILTER, &waiting.join("|"), "\"", after].concat())
}

/// The page with its present text before and after the calls.
fn page(read: impl Fn(&str) -> anyhow::Result<String>, rows: &[Row]) -> anyhow::Result<String> {
    let mut schema = Schema::default();
    for file in PROTO_FILES {
        let path = format!("crates/client/metastore-proto/proto/{file}.proto");
        schema.read(&path, &read(&path)?).context(path)?;
    }
    let codes = error_codes(&read("crates/server/api/src/error.rs")?);
    let calls = calls::parse(&read("xtask/src/api/calls.txt")?)?;
    let old = read(PAGE)?;
    let (before, rest) = old.split_once(BEGIN).context("the first marker is missing")?;
    let (_, after) = rest.split_once(END).context("the second marker is missing")?;
    Ok([before, BEGIN, &render(&schema, rows, &calls, &codes)?, END, after].concat())
}

/// The code of each text, from lines such as `NoLeader = Unavailable, "etcdserver: no leader";`.
fn error_codes(source: &str) -> BTreeMap<String, String> {
    let row = |line: &str| {
        let (name_and_code, text) = line.trim().strip_suffix("\";")?.split_once(", \"")?;
        let (_, code) = name_and_code.split_once(" = ")?;
        Some((text.replace("\\\"", "\""), code.to_owned()))
    };
    source.lines().filter_map(row).collect()
}

fn render(
    schema: &Schema,
    rows: &[Row],
    calls: &[Call],
    codes: &BTreeMap<String, String>,
) -> anyhow::Result<String> {
    let described: BTreeSet<&str> = calls.iter().map(|call| call.name.as_str()).collect();
    let existing: BTreeSet<&str> = schema.methods.keys().map(String::as_str).collect();
    let differing: Vec<_> = described.symmetric_difference(&existing).collect();
    ensure!(differing.is_empty(), "only in calls.txt, or only in the protocol: {differing:?}");

    let mut page = String::new();
    let mut service = "";
    let mut shown = BTreeSet::new();
    for call in calls {
        let (own_service, name) = call.name.split_once('.').context("service.call")?;
        let row = rows.iter().find(|row| row.service == own_service && row.name == name);
        let row = row.with_context(|| format!("{} has no row in the table of calls", call.name))?;
        if service != own_service {
            service = own_service;
            let about = schema.services.get(service).context("a service")?;
            write!(page, "\n## {service}\n\n{}", wrapped(about, ""))?;
        }
        write_call(&mut page, schema, row, call, codes, &mut shown)
            .with_context(|| call.name.clone())?;
    }
    page.push_str("\n## Messages\n");
    for message in schema.inner_messages() {
        write!(page, "\n### {}\n\n", message.name)?;
        if !message.comment.is_empty() {
            writeln!(page, "{}", wrapped(&message.comment, ""))?;
        }
        page += &fields(schema, message, "Fields");
    }
    page.push('\n');
    Ok(page)
}

/// `shown` has the messages whose fields are on the page already.
fn write_call(
    page: &mut String,
    schema: &Schema,
    row: &Row,
    call: &Call,
    codes: &BTreeMap<String, String>,
    shown: &mut BTreeSet<String>,
) -> anyhow::Result<()> {
    let Method { comment, request, response } = &schema.methods[&call.name];
    let path = row.gateway_path.map_or("gRPC only".to_owned(), |path| format!("`POST /v3/{path}`"));
    let about = format!("{comment} {path}. Permission: {}.", call.permission);
    write!(page, "\n### {}\n\n{}\n", call.name, wrapped(about.trim_start(), ""))?;
    for Part { message: name, is_stream } in [request, response] {
        let message = schema.message(name).with_context(|| name.clone())?;
        let title = format!("{}**{name}**", if *is_stream { "stream " } else { "" });
        if !is_stream && message.fields.iter().all(is_header) {
            continue;
        }
        if shown.insert(name.clone()) {
            *page += &fields(schema, message, &title);
        } else {
            writeln!(page, "- {title}: as above")?;
        }
    }
    let mut errors: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for error in &call.errors {
        let code = codes.get(error).with_context(|| format!("no such error: {error}"))?;
        errors.entry(code).or_default().push(error);
    }
    for (code, texts) in errors {
        *page += &wrapped(&format!("- *{code}*: `{}`", texts.join("`, `")), "  ");
    }
    if !call.note.is_empty() {
        page.truncate(page.trim_end().len());
        write!(page, "\n\n{}", wrapped(&call.note, ""))?;
    }
    if !call.example.is_empty() {
        page.truncate(page.trim_end().len());
        write!(page, "\n\n```console\n{}```\n", call.example)?;
    }
    Ok(())
}

/// A list item for a message. Fields that follow each other and have the same comment share a line.
fn fields(schema: &Schema, message: &Message, title: &str) -> String {
    let fields: Vec<&Field> = message.fields.iter().filter(|field| !is_header(field)).collect();
    if fields.is_empty() {
        return format!("- {title}: none\n");
    }
    let list = |fields: &[&Field]| {
        let each = fields.iter().map(|field| format!("`{}` {}", field.name, schema.kind(field)));
        each.collect::<Vec<_>>().join("; ")
    };
    let plain_count = fields.iter().take_while(|field| field.comment.is_empty()).count();
    let (plain, others) = fields.split_at(plain_count);
    let mut text = wrapped(format!("- {title}: {}", list(plain)).trim_end(), "  ");
    for group in others.chunk_by(|one, next| one.comment == next.comment) {
        let item = format!("  - {}: {}", list(group), group[0].comment);
        text += &wrapped(item.trim_end_matches(": "), "    ");
    }
    text
}

/// The introduction says which responses have it.
fn is_header(field: &Field) -> bool {
    field.name == "header"
}

/// Breaks a text into lines, but not within backticks: readers search for the texts of errors.
fn wrapped(text: &str, indent: &str) -> String {
    let mut is_code = false;
    let mut words = text.split(|character| {
        is_code ^= character == '`';
        character == ' ' && !is_code
    });
    let mut lines = String::new();
    let mut line = words.next().unwrap_or_default().to_owned();
    for word in words {
        if line.len() + 1 + word.len() > COLUMNS_MAX {
            lines = lines + &line + "\n";
            indent.clone_into(&mut line);
        } else {
            line.push(' ');
        }
        line += word;
    }
    lines + &line + "\n"
}

#[test]
fn long_lines_break_outside_backticks() {
    let start = "x".repeat(COLUMNS_MAX - 4);
    assert_eq!(wrapped(&format!("{start} `a b` c"), "  "), format!("{start}\n  `a b` c\n"));
}

#[test]
fn the_page_and_the_alerts_are_up_to_date() {
    let root = crate::root();
    for (path, new) in files(&root).expect("their texts") {
        let old = std::fs::read_to_string(root.join(path)).expect("the file");
        assert!(old == new, "{path} is not up to date: run `cargo xtask api`");
    }
}

#[test]
fn a_call_without_a_description_is_an_error() {
    let mut schema = Schema::default();
    let text = "// Keys.\nservice KV {\n  rpc Put(PutRequest) returns (PutResponse) {}\n}\n";
    schema.read("kv.proto", text).expect("a valid file");
    let error = render(&schema, &[], &[], &BTreeMap::new()).expect_err("Put is missing");
    assert!(error.to_string().contains("KV.Put"), "{error}");
}
