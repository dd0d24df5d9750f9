//! Makes the table of a benchmark short enough for the manual, which shows results and no limits.
//!
//! ```text
//! | what    | server | measured      | limit | kept   |        | what    | etcd | memory |
//! | restart | etcd   | 3 s (details) |       |        |   ─▶   | restart | 3 s  | 2 s    |
//! | restart | memory | 2 s (details) | ≤ 1 s | **no** |
//! ```

/// A line of the original table.
struct Line<'a> {
    what: &'a str,
    /// The column of its result.
    column: &'a str,
    result: String,
    is_missed: bool,
}

/// The table in an output. Rows that contain one of `minor` are shown only if they exceed their limit.
pub(super) fn compact(output: &str, minor: &[&str]) -> String {
    let mut rows = output.lines().filter_map(|line| line.strip_prefix("| ")?.strip_suffix('|'));
    let header: Vec<&str> = rows.next().unwrap_or_default().split('|').map(str::trim).collect();
    let mut lines: Vec<Line<'_>> = rows.filter_map(|row| Line::parse(row, &header)).collect();
    lines.retain(|line| line.is_missed || !minor.iter().any(|minor| line.what.contains(minor)));
    let columns = distinct(lines.iter().map(|line| line.column));
    let (first, rule) = (header[0], "---|".repeat(columns.len() + 1));
    let mut table = format!("| {first} | {} |\n|{rule}\n", columns.join(" | "));
    for what in distinct(lines.iter().map(|line| line.what)) {
        let result =
            |column: &&str| lines.iter().find(|line| line.what == what && line.column == *column);
        let results = columns.iter().map(|column| result(column).map_or("", |line| &line.result));
        table += &format!("| {what} | {} |\n", results.collect::<Vec<_>>().join(" | "));
    }
    table
}

impl<'a> Line<'a> {
    fn parse(row: &'a str, header: &[&str]) -> Option<Line<'a>> {
        let cells: Vec<&str> = row.split('|').map(str::trim).collect();
        let [what, middle @ .., _limit, kept] = &cells[..] else { return None };
        let (column, results, headings) = match header {
            [_, "server", headings @ ..] => (*middle.first()?, &middle[1..], headings),
            _ => ("result", middle, header.get(1..)?),
        };
        let results = headings.iter().zip(results).filter_map(|(heading, cell)| {
            labelled(heading, cell.split(" (").next().filter(|result| !result.is_empty())?)
        });
        let result = results.collect::<Vec<_>>().join(", ");
        Some(Line { what, column, result, is_missed: *kept == "**no**" })
    }
}

/// Several results share a cell of the page, so a bare number needs the meaning of its former column.
fn labelled(heading: &str, result: &str) -> Option<String> {
    Some(match heading {
        "p50" => format!("median {result}"),
        // With the few trials of the page, it is the longest.
        "p99" => return None,
        "longest" => format!("longest {result}"),
        "keys/s" => format!("{result} keys/s"),
        "server" => format!("{result} of CPU time per key"),
        _ => result.to_owned(),
    })
}

/// In the order of their first appearance.
fn distinct<'a>(all: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
    let mut distinct = Vec::new();
    for text in all {
        if !distinct.contains(&text) {
            distinct.push(text);
        }
    }
    distinct
}

#[test]
fn servers_become_columns_and_no_miss_is_hidden() {
    let output = "load: 1\n\n| what | server | measured | limit | kept |\n|---|---|---|---|---|\n\
        | restart | etcd | 3 s (a) |  |  |\n| restart | ours | 2 s (b) | ≤ 1 s | **no** |\n\
        | errors a | ours | 0 | ≤ 0 | yes |\n| errors b | ours | 1 | ≤ 0 | **no** |\n";
    let expected = "| what | etcd | ours |\n|---|---|---|\n\
        | restart | 3 s | 2 s |\n| errors b |  | 1 |\n";
    assert_eq!(compact(output, &["errors"]), expected);
}

#[test]
fn results_that_share_a_cell_say_what_they_are() {
    let pauses =
        "| ms | server | p50 | p99 | longest | limit | kept |\n| kill | a | 1 | 2 | 3 |  |  |\n";
    assert_eq!(compact(pauses, &[]), "| ms | a |\n|---|---|\n| kill | median 1, longest 3 |\n");
    let rates = "| what | keys/s | server | ratio | limit | kept |\n| get | 9 | 2 µs |  |  |  |\n";
    let expected = "| what | result |\n|---|---|\n| get | 9 keys/s, 2 µs of CPU time per key |\n";
    assert_eq!(compact(rates, &[]), expected);
}
