//! Every example runs, and prints what `docs/examples.md` shows.

use std::path::Path;
use std::process::Command;

use testkit::Cluster;
use testkit::finished::run;
use testkit::programs::of_this_build;

const PAGE: &str = include_str!("../../../../../docs/examples.md");

/// The name of each example on the page, and its output. `...` stands for a part of a line.
fn examples() -> Vec<(&'static str, Vec<&'static str>)> {
    let mut examples = Vec::new();
    // The first two parts have no output.
    for section in PAGE.split("\n## ").filter(|section| section.contains("\n```text\n")) {
        let (_, rest) = section.split_once("/examples/").expect("a link to the program");
        let (name, _) = rest.split_once(".rs)").expect("the end of the link");
        let (_, output) = rest.split_once("\n```text\n").expect("it has an output");
        let (output, _) = output.split_once("```").expect("the end of the output");
        examples.push((name, output.lines().collect()));
    }
    examples
}

#[test]
#[ignore = "make test-full runs it: it builds the examples"]
fn every_example_prints_what_its_page_shows() {
    let cluster = Cluster::single(&[]);
    for (name, expected) in examples() {
        let program = of_this_build(&format!("examples/{name}"));
        let finished = run(Command::new(program).arg(cluster.endpoint(0)), b"").expect("it runs");
        let [output, errors] =
            [&finished.stdout, &finished.stderr].map(|bytes| String::from_utf8_lossy(bytes));
        assert_eq!(finished.code, Some(0), "{name}: {output}{errors}");
        let fits = |(expected, line): (&&str, &str)| match expected.split_once("...") {
            Some((before, after)) => line.starts_with(before) && line.ends_with(after),
            None => line == *expected,
        };
        let is_same = output.lines().count() == expected.len()
            && expected.iter().zip(output.lines()).all(fits);
        assert!(is_same, "{name} printed:\n{output}");
    }
}

#[test]
fn every_example_is_on_the_page() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("examples");
    let files = std::fs::read_dir(folder).expect("the folder of the examples");
    let mut names: Vec<String> = files
        .map(|file| file.expect("a file").path())
        .map(|path| path.file_stem().expect("a name").to_string_lossy().into_owned())
        .collect();
    names.sort();
    let mut listed: Vec<&str> = examples().into_iter().map(|(name, _)| name).collect();
    listed.sort_unstable();
    assert_eq!(names, listed);
}
