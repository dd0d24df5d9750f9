//! Prints a list of clients. Their texts are always escaped, because a line break would forge a row even in a file.

use ctl_core::output::{Table, Text, printable, quoted};
use key_tools::clients::{byte_rate, identity, range};
use metastore_proto::metastore::v1::{ClientActivity, ClientLease, ClientListResponse};
use serde_json::{Value, json};

const COLUMNS: [&str; 11] = [
    "address",
    "member",
    "keyspace",
    "user",
    "agent",
    "requests/s",
    "read/s",
    "written/s",
    "watchers",
    "lag",
    "leases",
];

/// The watchers, and the leases, that the text has of one client.
const DETAILS_MAX: usize = 5;

pub(super) fn text(list: &ClientListResponse, has_key: bool) -> Text {
    let mut text = Text::default();
    if !list.clients.is_empty() {
        let rows = list.clients.iter().map(row).collect();
        text.line(Table { columns: COLUMNS.into(), rows }.framed().trim_end());
    } else if list.missing.is_empty() {
        text.line(if has_key {
            "No client watches or holds this key."
        } else {
            "There are no clients."
        });
    } else {
        text.line("The members that have responded have no such client.");
    }
    for client in &list.clients {
        for detail in details(client) {
            text.line(format_args!("{} {detail}", printable(client.address.as_bytes())));
        }
    }
    if list.clients.iter().any(|client| client.address == "unknown") {
        text.line("A client is unknown if its member is down or has restarted, for example.");
        text.line("`lease timetolive ID` shows when its lease ends.");
    }
    if list.count > list.clients.len() as u64 {
        text.line(format_args!(
            "These are {} of {} clients. `--limit` shows more.",
            list.clients.len(),
            list.count
        ));
    }
    add_missing(&mut text, list);
    text
}

pub(super) fn add_missing(text: &mut Text, list: &ClientListResponse) {
    for member in &list.missing {
        let line = format!("The clients of {} are missing: {}", member.name, member.reason);
        text.line(printable(line.as_bytes()));
    }
}

pub(super) fn busiest(client: &ClientActivity) -> String {
    let user = identity(client);
    let facts = [
        ("member", &client.member),
        ("keyspace", &client.keyspace),
        ("user", &user),
        ("agent", &client.user_agent),
    ];
    let facts = facts.iter().filter(|(_, value)| !value.is_empty());
    let facts: Vec<_> =
        facts.map(|(name, value)| format!("{name} {}", quoted(value.as_bytes()))).collect();
    format!(
        "The busiest client is {} with {:.1} requests/s: {}. `clients` lists all.",
        printable(address(client).as_bytes()),
        client.requests_per_second,
        facts.join(", ")
    )
}

fn address(client: &ClientActivity) -> String {
    match client.closed_connections {
        0 => client.address.clone(),
        count => format!("{} ({count} closed)", client.address),
    }
}

fn row(client: &ClientActivity) -> Vec<String> {
    let cells = [
        address(client),
        client.member.clone(),
        client.keyspace.clone(),
        identity(client),
        client.user_agent.clone(),
        format!("{:.1}", client.requests_per_second),
        byte_rate(client.read_bytes_per_second),
        byte_rate(client.written_bytes_per_second),
        client.watcher_count.to_string(),
        client.lag.to_string(),
        client.lease_count.to_string(),
    ];
    cells.iter().map(|cell| printable(cell.as_bytes())).collect()
}

fn details(client: &ClientActivity) -> Vec<String> {
    let watchers = client.watchers.iter().take(DETAILS_MAX);
    let watchers = watchers.map(|it| format!("watches {}, lag {}", range(it, quoted), it.lag));
    let mut lines: Vec<_> =
        watchers.chain(client.leases.iter().take(DETAILS_MAX).map(lease_text)).collect();
    let more = (client.watcher_count + client.lease_count).saturating_sub(lines.len() as u64);
    if more > 0 {
        lines.push(format!("has {more} more watchers or leases: see `-w json` or `--key`"));
    }
    lines
}

fn lease_text(lease: &ClientLease) -> String {
    let verb = if lease.is_renewed { "has renewed" } else { "was granted" };
    let mut parts = vec![format!("{verb} lease {:016x}", lease.id)];
    for key in &lease.keys {
        let verb = match key.holds_lock {
            Some(true) => "holds lock",
            Some(false) => "waits for lock",
            None => "has key",
        };
        parts.push(format!("{verb} {}", quoted(&key.key)));
    }
    match lease.key_count {
        None => parts.push("keys not looked up".to_owned()),
        Some(count) if count > lease.keys.len() as u64 => {
            parts.push(format!("{count} keys in all"))
        }
        Some(_) => {}
    }
    parts.join(", ")
}

pub(super) fn json(list: &ClientListResponse) -> Value {
    let clients: Value = list.clients.iter().map(client_json).collect();
    let missing: Value =
        list.missing.iter().map(|it| json!({"name": it.name, "reason": it.reason})).collect();
    json!({"clients": clients, "count": list.count, "missing": missing})
}

pub(super) fn client_json(client: &ClientActivity) -> Value {
    let watchers = client.watchers.iter().map(|it| {
        json!({"key": printable(&it.key), "range_end": printable(&it.range_end), "lag": it.lag})
    });
    json!({
        "address": client.address,
        "member": client.member,
        "keyspace": client.keyspace,
        "user": client.user,
        "certificate": client.certificate,
        "user_agent": client.user_agent,
        "is_host": client.is_host,
        "closed_connections": client.closed_connections,
        "requests_per_second": client.requests_per_second,
        "read_bytes_per_second": client.read_bytes_per_second,
        "written_bytes_per_second": client.written_bytes_per_second,
        "watcher_count": client.watcher_count,
        "lag": client.lag,
        "lease_count": client.lease_count,
        "watchers": watchers.collect::<Value>(),
        "leases": client.leases.iter().map(lease_json).collect::<Value>(),
    })
}

fn lease_json(lease: &ClientLease) -> Value {
    let keys =
        lease.keys.iter().map(|it| json!({"key": printable(&it.key), "holds_lock": it.holds_lock}));
    json!({
        "id": format!("{:016x}", lease.id),
        "is_renewed": lease.is_renewed,
        "key_count": lease.key_count,
        "keys": keys.collect::<Value>(),
    })
}

#[test]
fn the_text_of_a_client_stays_text() {
    let (user, user_agent) = ("a\nb".to_owned(), "\x1b[2J".to_owned());
    let client = ClientActivity { user, user_agent, ..Default::default() };
    for line in [row(&client).concat(), busiest(&client)] {
        assert!(line.contains(r"a\nb") && !line.contains(char::is_control), "{line}");
    }
}
