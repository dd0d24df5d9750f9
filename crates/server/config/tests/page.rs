//! The tables of `docs/configuration.md` are generated from the table of flags. Each follows a mark, and ends at an empty line:
//!
//! ```text
//! <!-- table: Clustering -->
//! ```
//!
//! `UPDATE_GOLDENFILES=1 cargo test -p config --test page` rewrites them, and leaves the rest of the page as it is.

use config::flags::{self, Flag, FlagSupport, GROUPS, RETIRED};
use config::{GATES, GateSupport, Stage};

struct Table {
    title: &'static str,
    text: String,
}

#[test]
fn the_configuration_page_is_up_to_date() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/configuration.md");
    let recorded = std::fs::read_to_string(path).expect("the page");
    let page = with_tables(&recorded, &tables()).unwrap_or_else(|why| panic!("{why}"));
    if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
        return std::fs::write(path, page).expect("write the page");
    }
    for (now, recorded) in page.lines().zip(recorded.lines()) {
        assert_eq!(now, recorded, "the page is out of date; see the top of this test");
    }
    assert_eq!(page.len(), recorded.len(), "the number of lines differs");
}

#[test]
fn only_tables_are_replaced_and_each_needs_its_mark() {
    let tables = [Table { title: "A", text: "new\n".to_owned() }];
    let page = |table| format!("before\n<!-- table: A -->\n{table}\nafter\n\nlast\n");
    assert_eq!(with_tables(&page("old\nolder\n"), &tables), Ok(page("new\n")));
    for wrong in ["", &page("old\n").repeat(2), &page("old\n").replace('A', "B")] {
        with_tables(wrong, &tables).expect_err(wrong);
    }
}

/// The page with these tables after their marks.
fn with_tables(page: &str, tables: &[Table]) -> Result<String, String> {
    let mut page = page.to_owned();
    for Table { title, text } in tables {
        let begin = format!("<!-- table: {title} -->\n");
        let (before, rest) = page.split_once(&begin).ok_or(format!("the page lacks {begin}"))?;
        let after = rest.find("\n\n").map_or("", |end| &rest[end + 1..]);
        page = format!("{before}{begin}{text}{after}");
    }
    match page.matches("<!-- table: ").count() {
        count if count == tables.len() => Ok(page),
        count => Err(format!("the page has {count} marks for {} tables", tables.len())),
    }
}

fn tables() -> Vec<Table> {
    let groups = GROUPS.iter().map(|group| (group.title, group.flags));
    let groups = groups.chain([("Where settings come from", flags::CONTROL)]);
    let groups = groups.map(|(title, flags)| {
        let row = |flag: &Flag| {
            let mark = match support(flag).as_str() {
                "" => String::new(),
                mark => format!(" *({mark})*"),
            };
            format!("| {} | {}{mark} |\n", with_default(flag), flag.help)
        };
        table(title, "| flag, with its default | what it does |", flags.iter().map(row))
    });
    let gates = GATES.iter().map(|gate| {
        let support = match gate.support {
            GateSupport::Works(effect) => format!("works: {effect}"),
            GateSupport::Met(how) => format!("accepted: {how}"),
            GateSupport::Warned(instead) => format!("warned: {instead}"),
        };
        format!("| `{}` | `{}` | {support} |\n", gate.name, gate.stage == Stage::Beta)
    });
    let others = [
        table("Feature gates", "| gate | default | |", gates),
        table("Former flags", "| flags | |", former_flags().into_iter()),
    ];
    groups.chain(others).collect()
}

/// One row for all flags with the same effect.
fn former_flags() -> Vec<String> {
    let mut rows: Vec<(Vec<String>, String)> = Vec::new();
    for flag in RETIRED {
        let effect = match flag.support {
            FlagSupport::Renamed(name) if flag.name.strip_prefix("experimental-") == Some(name) => {
                "warned: sets the flag without `experimental-`".to_owned()
            }
            _ => support(flag),
        };
        let name = format!("`--{}`", flag.name);
        match rows.iter_mut().find(|(_, other)| *other == effect) {
            Some((names, _)) => names.push(name),
            None => rows.push((vec![name], effect)),
        }
    }
    rows.iter().map(|(names, effect)| format!("| {} | {effect} |\n", names.join(", "))).collect()
}

fn table(title: &'static str, head: &str, rows: impl Iterator<Item = String>) -> Table {
    let rule = "|---".repeat(head.matches('|').count() - 1);
    Table { title, text: format!("{head}\n{rule}|\n{}", rows.collect::<String>()) }
}

fn support(flag: &Flag) -> String {
    match flag.support {
        FlagSupport::Works if flag.is_reloaded => "reloaded".to_owned(),
        FlagSupport::Works => String::new(),
        FlagSupport::Met => "accepted".to_owned(),
        FlagSupport::Warned(instead) => format!("warned: {instead}"),
        FlagSupport::Refused(why) => format!("rejected: {why}"),
        FlagSupport::Renamed(name) => format!("warned: sets `--{name}`"),
        FlagSupport::BecameGate(gate) => format!("warned: sets `--feature-gates={gate}=…`"),
        FlagSupport::Implies(name, value) => format!("warned: sets `--{name}={value}`"),
        FlagSupport::Ignored => "ignored, as by etcd".to_owned(),
    }
}

fn with_default(Flag { name, default, .. }: &Flag) -> String {
    assert!(!default.contains(['|', '`']), "{default} would break the table");
    if default.is_empty() { format!("`--{name}`") } else { format!("`--{name}={default}`") }
}
