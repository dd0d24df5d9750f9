//! Keyspaces in the formats `simple`, `table` and `json`.

use ctl_core::failure::Failure;
use ctl_core::output::{Format, Output, Table, Text, id, print_line, size};
use metastore_proto::metastore::v1::Keyspace;
use serde_json::{Value, json};

const COLUMNS: [&str; 7] = ["name", "state", "revision", "keys", "size", "quota", "client URLs"];

/// Stands for a setting or a list that is absent.
const NONE: &str = "none";

/// Prints a keyspace after a change. `done` ends the sentence of the format `simple`.
pub(super) fn changed(output: Output, keyspace: &Keyspace, done: &str) -> Result<(), Failure> {
    match output.format {
        Format::Simple => print_line(format_args!("Keyspace {} {done}", keyspace.name)),
        _ => one(output, keyspace),
    }
}

pub(super) fn one(output: Output, keyspace: &Keyspace) -> Result<(), Failure> {
    match output.format {
        Format::Simple => details(keyspace, output.hex).print(),
        Format::Json => print_line(object(keyspace, output.hex)),
        _ => all(output, std::slice::from_ref(keyspace)),
    }
}

pub(super) fn all(output: Output, keyspaces: &[Keyspace]) -> Result<(), Failure> {
    if output.format == Format::Json {
        let objects: Value = keyspaces.iter().map(|one| object(one, output.hex)).collect();
        return print_line(json!({"keyspaces": objects}));
    }
    output.table(&Table { columns: COLUMNS.into(), rows: keyspaces.iter().map(row).collect() })
}

fn row(keyspace: &Keyspace) -> Vec<String> {
    vec![
        keyspace.name.clone(),
        state(keyspace),
        keyspace.revision.to_string(),
        keyspace.keys.to_string(),
        size(keyspace.size_bytes),
        quota(keyspace),
        joined(&keyspace.client_urls),
    ]
}

fn details(keyspace: &Keyspace, hex: bool) -> Text {
    let settings = keyspace.settings.clone().unwrap_or_default();
    let number = |number: u64| if number == 0 { NONE.to_owned() } else { number.to_string() };
    let lines = [
        ("Name", keyspace.name.clone()),
        ("ID", keyspace.id.to_string()),
        ("Cluster ID", id(keyspace.cluster_id, hex)),
        ("State", state(keyspace)),
        ("Revision", keyspace.revision.to_string()),
        ("Keys", keyspace.keys.to_string()),
        ("Leases", keyspace.leases.to_string()),
        ("Size", size(keyspace.size_bytes)),
        ("Quota", quota(keyspace)),
        ("Authentication", keyspace.is_auth_enabled.to_string()),
        ("Client URLs", joined(&keyspace.client_urls)),
        ("Port offset", number(settings.port_offset().into())),
        ("Server names", joined(&settings.server_names.clone().unwrap_or_default().names)),
        ("Client CNs", joined(&settings.client_cns.clone().unwrap_or_default().names)),
        ("Max requests per second", number(settings.max_requests_per_second().into())),
        ("Max watches", number(settings.max_watches())),
        ("Max leases", number(settings.max_leases())),
        ("Max connections", number(settings.max_connections())),
    ];
    let mut text = Text::default();
    for (name, value) in lines {
        text.line(format_args!("{name}: {value}"));
    }
    text
}

/// It has the names of the protocol, and all fields.
fn object(keyspace: &Keyspace, hex: bool) -> Value {
    let settings = keyspace.settings.clone().unwrap_or_default();
    let cluster_id = keyspace.cluster_id;
    json!({
        "id": keyspace.id,
        "name": keyspace.name,
        "is_restoring": keyspace.is_restoring,
        "cluster_id": if hex { json!(id(cluster_id, hex)) } else { json!(cluster_id) },
        "revision": keyspace.revision,
        "size_bytes": keyspace.size_bytes,
        "keys": keyspace.keys,
        "leases": keyspace.leases,
        "alarms": keyspace.alarms,
        "is_auth_enabled": keyspace.is_auth_enabled,
        "client_urls": keyspace.client_urls,
        "settings": {
            "quota_bytes": settings.quota_bytes(),
            "port_offset": settings.port_offset(),
            "server_names": settings.server_names.clone().unwrap_or_default().names,
            "client_cns": settings.client_cns.clone().unwrap_or_default().names,
            "max_requests_per_second": settings.max_requests_per_second(),
            "max_watches": settings.max_watches(),
            "max_leases": settings.max_leases(),
            "max_connections": settings.max_connections(),
        },
    })
}

fn state(keyspace: &Keyspace) -> String {
    match (keyspace.is_restoring, keyspace.alarms.is_empty()) {
        (true, _) => "restoring".to_owned(),
        (false, true) => "ready".to_owned(),
        (false, false) => keyspace.alarms.join(","),
    }
}

fn quota(keyspace: &Keyspace) -> String {
    let bytes = keyspace.settings.as_ref().and_then(|settings| settings.quota_bytes);
    bytes.filter(|bytes| *bytes > 0).map_or_else(|| NONE.to_owned(), size)
}

fn joined(names: &[String]) -> String {
    if names.is_empty() { NONE.to_owned() } else { names.join(",") }
}
