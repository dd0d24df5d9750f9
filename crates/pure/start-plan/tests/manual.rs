//! The tables of reasons in the manual.

use start_plan::Reason;

/// The lines between the two comments in `docs/repair.md`.
#[test]
fn the_manual_has_every_wait_and_every_stop_with_its_remedy() {
    const MARKS: [&str; 2] = ["<!-- reasons: generated -->\n", "<!-- end of reasons -->"];
    let row = |reason: Reason| {
        let text = reason
            .repair_status()
            .and_then(|it| it.wait)
            .map_or_else(|| reason.to_string(), |wait| wait.to_string());
        format!("| {text} | {} |\n", reason.remedy())
    };
    let table = |head, reasons: Vec<Reason>| {
        format!(
            "\n| {head} | remedy |\n|---|---|\n{}",
            reasons.into_iter().map(row).collect::<String>()
        )
    };
    let tables = table("it waits, and says", Reason::waits())
        + &table("it stops, and says", Reason::stops());
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/repair.md");
    let page = std::fs::read_to_string(path).expect("the manual");
    let [begin, end] = MARKS.map(|mark| page.find(mark).expect("the page has the mark"));
    let expected = format!("{}{}{tables}\n{}", &page[..begin], MARKS[0], &page[end..]);
    match std::env::var_os("UPDATE_GOLDENFILES") {
        Some(_) => std::fs::write(path, expected).expect("write the manual"),
        None => assert!(page == expected, "run this test with UPDATE_GOLDENFILES=1"),
    }
}
