//! Replaces everything that differs between two runs of a session.
//!
//! | what | where | replaced by |
//! |---|---|---|
//! | the member's address | anywhere | `ENDPOINT` |
//! | the client's own address | etcdctl's log, `LocalAddr` | `LOCAL` |
//! | the time | etcdctl's log, `"ts"` | `_` |
//! | an address in memory | etcdctl's log, `etcd-endpoints://0x…` | `_` |
//! | a random name | the log of etcdctl 3.4, `endpoint://client-…` | `_` |
//! | a duration | `took`, `Took`: decimals with a unit | `_` |
//! | the remaining time of a lease | `remaining(…)`, `"ttl"`, `"TTL" : ` of `lease timetolive` | `_` |
//! | raft term and index | headers, endpoint status | `_` |
//! | the storage version in the first seconds | endpoint status | the later one |
//! | one or two spaces in an alarm, by the build of etcd | endpoint status | one |
//! | sizes on disk | endpoint status, snapshot log | `_` |
//! | the width of a column | tables | one space, one line |
//! | the order of members, of which one has a random id | `member add`, `ETCD_INITIAL_CLUSTER` | sorted |
//! | an id named by `let`, of a lease or an added member | anywhere, hexadecimal or decimal | its name |
//!
//! Everything else is compared unchanged: member and cluster ids, revisions, hashes, codes, messages.

/// The values of a run that are replaced by names.
#[derive(Clone, Debug, Default)]
pub struct Names {
    /// The member's client address.
    pub endpoint: String,
    /// Names and ids in lower-case hexadecimal digits.
    pub ids: Vec<(String, String)>,
    /// Names that are only replaced in command lines, because their values must be equal in all runs.
    pub variables: Vec<(String, String)>,
}

impl Names {
    /// Names the id of a lease or a member in an output of etcdctl, and returns whether there was one.
    pub fn learn(&mut self, name: &str, output: &str) -> bool {
        let word_after = |label: &str| {
            let (_, rest) = output.split_once(label)?;
            rest.trim_start().split(|c: char| !c.is_ascii_alphanumeric()).next()
        };
        let hex = word_after("lease ").or_else(|| word_after("Member "));
        let id = match (word_after("\"ID\":"), hex) {
            (Some(decimal), _) => decimal.parse().ok(),
            (None, Some(hex)) => u64::from_str_radix(hex, 16).ok(),
            (None, None) => None,
        };
        self.ids.extend(id.map(|id: u64| (name.to_owned(), format!("{id:x}"))));
        id.is_some()
    }

    /// Replaces `$name` by the id in a word of a command line.
    pub fn expand(&self, word: &str) -> String {
        let names = self.ids.iter().chain(&self.variables);
        names.fold(word.to_owned(), |word, (name, id)| word.replace(&format!("${name}"), id))
    }

    /// A line of output with all replacements.
    pub fn normalise(&self, line: &str) -> String {
        let mut line = line.replace(&self.endpoint, "ENDPOINT");
        for (name, id) in &self.ids {
            // etcdctl fills a short id with zeros, or with spaces in this sentence.
            line = line.replace(&format!("{id:0>16}"), &format!("${name}"));
            line = line.replace(&format!("Member {id:>16}"), &format!("Member ${name}"));
            line = line.replace(id, &format!("${name}"));
            if let Ok(number) = u64::from_str_radix(id, 16) {
                line = line.replace(&number.to_string(), &format!("${name}"));
            }
        }
        // The granted TTL is compared, the remaining time is not.
        if line.contains("\"granted-ttl\":") {
            line = mask(&line, "\"ttl\":", |c| c.is_ascii_digit());
        }
        for label in NUMBERS {
            line = mask(&line, label, |c| c.is_ascii_digit());
        }
        for label in DECIMALS {
            line = mask(&line, label, |c| c.is_ascii_digit() || c == '.');
        }
        for label in WORDS {
            // After a label with a quote everything up to the closing quote is masked, otherwise one word.
            line = match label.chars().last() {
                Some(quote @ ('"' | '\'')) => mask(&line, label, |c| c != quote),
                _ => mask(&line, label, |c| !c.is_whitespace() && !"/=".contains(c)),
            };
        }
        line = line.replace(STORAGE_VERSION_AT_START, STORAGE_VERSION);
        line = line.replace("  alarm:", " alarm:");
        if let Some(members) = line.strip_prefix(INITIAL_CLUSTER) {
            let mut members: Vec<&str> = members.trim_end_matches('"').split(',').collect();
            members.sort_unstable();
            return format!("{INITIAL_CLUSTER}{}\"", members.join(","));
        }
        mask_columns(&line)
    }
}

/// `member add` prints all members, sorted by id.
const INITIAL_CLUSTER: &str = "ETCD_INITIAL_CLUSTER=\"";

/// etcd writes a lower version first, and raises it in the first seconds.
const STORAGE_VERSION_AT_START: &str = "\"storageVersion\":\"3.5.0\"";
const STORAGE_VERSION: &str = "\"storageVersion\":\"3.7.0\"";

/// Labels of numbers that differ.
const NUMBERS: &[&str] = &[
    "\"raft_term\":",
    "\"raftTerm\":",
    "\"raftIndex\":",
    "\"raftAppliedIndex\":",
    "\"dbSize\":",
    "\"dbSizeInUse\":",
    "\"RaftTerm\" : ",
    "\"RaftIndex\" : ",
    "\"RaftAppliedIndex\" : ",
    "\"DBSize\" : ",
    "\"DBSizeInUse\" : ",
    "remaining(",
    "\"TTL\" : ",
];

/// Labels of numbers with a fraction, which only etcdctl 3.4 prints.
const DECIMALS: &[&str] = &["\"ts\":", "\"took\":"];

/// Labels of words that differ.
const WORDS: &[&str] = &[
    "\"ts\":\"",
    "etcd-endpoints://",
    "endpoint://client-",
    "took = ",
    "took ",
    "\"took\":\"",
    "\"Took\" : ",
    "LocalAddr: '",
    "\"size\":\"",
];

/// Replaces the matching characters after each occurrence of the label by `_`.
fn mask(line: &str, label: &str, matches: impl Fn(char) -> bool) -> String {
    let mut masked = String::new();
    let mut rest = line;
    while let Some(found) = rest.find(label) {
        let (before, after) = rest.split_at(found + label.len());
        let end = after.find(|c| !matches(c)).unwrap_or(after.len());
        masked.push_str(before);
        masked.push_str(if end > 0 { "_" } else { "" });
        rest = &after[end..];
    }
    masked + rest
}

/// Columns of `endpoint status`, counted from 0: sizes, then raft's term and indexes.
const STATUS_COLUMNS: &[usize] = &[4, 5, 6, 10, 11, 12];
const STATUS_WIDTH: usize = 16;
const STORAGE_VERSION_COLUMN: usize = 3;
/// The same for etcdctl 3.4.
const OLDER_STATUS_COLUMNS: &[usize] = &[3, 6, 7, 8];
const OLDER_STATUS_WIDTH: usize = 10;
/// Columns of `endpoint health`: the duration.
const HEALTH_COLUMNS: &[usize] = &[2];
const HEALTH_WIDTH: usize = 4;
/// The characters of table borders of etcdctl 3.7 and 3.4.
const TABLES: &[(char, char, &[char])] = &[('│', '─', &['┌', '├', '└']), ('|', '-', &['+'])];

fn mask_columns(line: &str) -> String {
    for (side, dash, corners) in TABLES {
        if line.starts_with(*corners) && line.contains(*dash) {
            return line.chars().filter(|c| c != dash).collect();
        }
        if let Some(inner) = line.strip_prefix(*side).and_then(|line| line.strip_suffix(*side)) {
            let cells: Vec<&str> = inner.split(*side).map(str::trim).collect();
            let masked = match cells.len() {
                HEALTH_WIDTH => HEALTH_COLUMNS,
                width => status_columns(width),
            };
            let cells = mask_cells(&cells, masked).join(&format!(" {side} "));
            return format!("{side} {cells} {side}");
        }
    }
    let cells: Vec<&str> = line.split(", ").collect();
    match status_columns(cells.len()) {
        [] => line.to_owned(),
        masked => mask_cells(&cells, masked).join(", "),
    }
}

fn status_columns(width: usize) -> &'static [usize] {
    match width {
        STATUS_WIDTH => STATUS_COLUMNS,
        OLDER_STATUS_WIDTH => OLDER_STATUS_COLUMNS,
        _ => &[],
    }
}

fn mask_cells<'a>(cells: &[&'a str], masked: &[usize]) -> Vec<&'a str> {
    cells
        .iter()
        .enumerate()
        .map(|(index, cell)| match *cell {
            _ if masked.contains(&index) => "_",
            // The storage version, as in JSON. A member that has just joined has none yet.
            "3.5.0" => "3.7.0",
            "" if index == STORAGE_VERSION_COLUMN && masked == STATUS_COLUMNS => "3.7.0",
            cell => cell,
        })
        .collect()
}

#[cfg(test)]
fn names() -> Names {
    let mut names = Names { endpoint: "127.0.0.1:40001".to_owned(), ..Names::default() };
    assert!(names.learn("L", "lease 02ea9b0c5d1f2a3b granted with TTL(60s)"));
    names
}

#[test]
fn values_that_differ_between_runs_are_replaced() {
    for (line, expected) in [
        ("127.0.0.1:40001 is healthy: took = 3.1ms", "ENDPOINT is healthy: took = _"),
        ("lease 02ea9b0c5d1f2a3b revoked", "lease $L revoked"),
        ("\"raft_term\":12}", "\"raft_term\":_}"),
        ("{\"ts\":\"2026-01-01T00:00:00Z\",\"msg\":\"x\"}", "{\"ts\":\"_\",\"msg\":\"x\"}"),
        ("granted with TTL(60s), remaining(58s)", "granted with TTL(60s), remaining(_s)"),
        (
            "E, 1, 3, 3, 20 kB, 9 kB, 2%, 2 GB, t, f, 2, 5, 5, , , f",
            "E, 1, 3, 3, _, _, _, 2 GB, t, f, _, _, _, , , f",
        ),
        ("ETCD_INITIAL_CLUSTER=\"b=2,a=1\"", "ETCD_INITIAL_CLUSTER=\"a=1,b=2\""),
        ("memberID:5  alarm:NOSPACE", "memberID:5 alarm:NOSPACE"),
        ("│ a  │   12µs │", "│ a │ 12µs │"),
        ("├────┼────┤", "├┼┤"),
        (
            "E, 1, 3.7.5, 3.5.0, 9 kB, 9 kB, 2%, 2 GB, t, f, 2, 5, 5, , , f",
            "E, 1, 3.7.5, 3.7.0, _, _, _, 2 GB, t, f, _, _, _, , , f",
        ),
        (
            "E, 1, 3.7.5, , 9 kB, 9 kB, 2%, 2 GB, f, t, 2, 5, 5, , , f",
            "E, 1, 3.7.5, 3.7.0, _, _, _, 2 GB, f, t, _, _, _, , , f",
        ),
        ("E, 1, 3.7.5, 20 kB, t, f, 2, 5, 5, ", "E, 1, 3.7.5, _, t, f, _, _, _, "),
        ("| E |   true | 12µs |  |", "| E | true | _ |  |"),
        ("+----+--+", "+++"),
        ("{\"ts\":17.25,\"took\":0.5}", "{\"ts\":_,\"took\":_}"),
    ] {
        assert_eq!(names().normalise(line), expected);
    }
}

#[test]
fn the_id_of_an_added_member_gets_a_name() {
    let mut names = Names { endpoint: "127.0.0.1:40001".to_owned(), ..Names::default() };
    let line = "Member  7692ab6b69104b1 added to cluster 47bc46a19948a42c";
    assert!(names.learn("N", line));
    assert_eq!(names.normalise(line), "Member $N added to cluster 47bc46a19948a42c");
    assert_eq!(names.expand("--id=$N"), "--id=7692ab6b69104b1");
}

#[test]
fn other_values_are_not_changed() {
    for line in [
        "Error: etcdserver: mvcc: required revision is a future revision",
        "{\"header\":{\"cluster_id\":7,\"member_id\":8,\"revision\":9}}",
        "127.0.0.1:40002",
        "lease 02ea9b0c5d1f2a3c revoked",
        "took",
    ] {
        assert_eq!(names().normalise(line), line);
    }
}
