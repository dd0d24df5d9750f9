//! Reads the table of calls as text. This crate generates the messages that the rows name, so it
//! must compile while `metastore-proto` does not.

use anyhow::Context as _;

pub(super) struct Row<'a> {
    /// Without its package.
    pub(super) service: &'a str,
    pub(super) name: &'a str,
    pub(super) waits: bool,
    /// The first one, below `/v3/`.
    pub(super) gateway_path: Option<&'a str>,
}

pub(super) fn parse(source: &str) -> anyhow::Result<Vec<Row<'_>>> {
    let (_, table) = source.split_once("methods! {").context("the table of calls")?;

    let mut rows = Vec::new();
    for (head, body) in table.split('}').filter_map(|block| block.split_once('{')) {
        let (_, service) = quoted(head).and_then(|it| it.rsplit_once('.')).context("a service")?;
        rows.extend(body.split(';').filter_map(|row| parse_row(service, row)));
    }
    Ok(rows)
}

fn parse_row<'a>(service: &'a str, row: &'a str) -> Option<Row<'a>> {
    let (head, rest) = row.split_once('[')?;
    let (properties, paths) = rest.split_once(']')?;

    let name = quoted(head).or(head.trim().split(['(', ':']).next())?;
    Some(Row { service, name, waits: properties.contains("Waits"), gateway_path: quoted(paths) })
}

fn quoted(text: &str) -> Option<&str> {
    text.split('"').nth(1)
}
