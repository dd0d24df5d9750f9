//! The stages of `make test-full` and `make test-all`.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::Context as _;

use super::{Stage, Suite};
use crate::steps::{WORKSPACE, build, cargo, output, run, script, succeeds, timed};

pub(crate) const TEST_FULL: &[Stage] = &[
    Stage { name: "product", about: "`make test ENGINE=rocksdb`", run: product },
    Stage {
        name: "tools",
        about: "the simulator, a sample of the faults of files, benchmarks, fuzz corpora and xtask",
        run: tools,
    },
    Stage { name: "e2e", about: "the programs as processes", run: e2e },
    Stage { name: "ignored", about: "tests of the crates that need other programs", run: ignored },
    Stage { name: "doctests", about: "those of the client and the tools", run: doctests },
    Stage {
        name: "without-rocksdb",
        about: "the errors of a server that lacks RocksDB",
        run: without_rocksdb,
    },
];

pub(crate) const TEST_ALL: &[Stage] = &[
    Stage { name: "long", about: "most tests, with long searches and coverage", run: long },
    Stage { name: "file-faults", about: "every fault of every real file", run: file_faults },
    Stage { name: "upgrades", about: "clusters with the previous release", run: upgrades },
    Stage { name: "sanitizers", about: "short runs of the fuzzer", run: sanitizers },
    Stage {
        name: "packages",
        about: "`make dist` for both processors, and its tests",
        run: packages,
    },
    Stage { name: "chart", about: "the Helm chart on a kubelet", run: chart },
    Stage { name: "embedding", about: "an outside crate that embeds members", run: embedding },
    Stage { name: "mutants", about: "the simulator finds each deliberate bug", run: mutants },
    Stage {
        name: "memory",
        about: "`make test` and the choice of the engine, without RocksDB",
        run: memory,
    },
];

pub(crate) const TEST: &[Stage] =
    &[Stage { name: "product", about: "`make test`", run: |suite| make_test(suite, "") }];

pub(crate) const COVERAGE: &[Stage] =
    &[Stage { name: "coverage", about: "the lines that the faster tests execute", run: coverage }];

/// The arguments of cargo in `make test`.
const MAKE_TEST: [&str; 3] = [
    "test --tests $(TEST_FEATURES)",
    "test --doc --workspace --exclude metastore-client --exclude bench --exclude compat \
     --exclude e2e --exclude fuzz $(TEST_FEATURES)",
    "test --package sim --test simulation short::",
];

// Filters of nextest.
const TOOLS: &str =
    "package(/^(bench|compat|file-faults|fuzz|growth|sim|state-model|testkit|xtask)$/)";
const WITHOUT_ROCKSDB: &str = "test(/^process::engines::a_binary_without_rocksdb_/)";
/// The counters of coverage would be among the writes that this test counts.
const SHARED_WRITES: &str = "test(/^counts::a_get_takes_no_shared_lock_/)";
const SANITIZERS: &str = "test(/^fuzz::tests::sanitized::/)";
const PACKAGES: &str = "(package(e2e) & test(/^(image|packages::booted|portable)::/))";
const UPGRADES: &str = "test(/^cluster::upgrade::|^drill::an_upgraded_cluster_\
    |^pods::upgrades::the_previous_release_|^setup::the_previous_release_/)";

/// See `state::testing::search_scale`.
const SEARCH_SCALE: &str = "METASTORE_SEARCH_SCALE";

/// The variable that selects the runs of `dev/file-faults`.
const FILE_FAULTS: &str = "FILE_FAULTS";

/// The scripts that put etcd, its tests, the client programs, Playwright and Kubernetes' API server into the user's cache.
const REFERENCE_BUILDS: &[&[&str]] = &[
    &["compat/build"],
    &["compat/older/build", "3.5"],
    &["compat/older/build", "3.6"],
    &["compat/conformance/build"],
    &["compat/gateway/build"],
    &["compat/clients/build", "java"],
    &["compat/clients/build", "node"],
    &["compat/clients/build", "python"],
    &["compat/clients/build", "rust"],
    &["crates/server/console/browser/install"],
    &["scripts/install-kube-apiserver"],
    &["scripts/release/build-nfpm"],
];

/// The same for the tests of upgrades, which only `test-all` runs.
const PREVIOUS_RELEASE: &[&[&str]] = &[&["scripts/release/build-earlier", "2d4e1603"]];

fn product(suite: &mut Suite<'_>) -> anyhow::Result<()> {
    make_test(suite, "--features rocksdb,testkit/rocksdb")
}

fn tools(suite: &mut Suite<'_>) -> anyhow::Result<()> {
    build_references(suite.root, &[&["compat/build"]])?;
    suite.run_tests("default", &["-E", &format!("{TOOLS} - test(/^short::/)")])
}

fn e2e(suite: &mut Suite<'_>) -> anyhow::Result<()> {
    build_references(suite.root, REFERENCE_BUILDS)?;
    suite.run_tests("default", &["-E", &format!("package(e2e) - {WITHOUT_ROCKSDB}")])
}

fn ignored(suite: &mut Suite<'_>) -> anyhow::Result<()> {
    build_references(suite.root, &[&["compat/build"]])?;
    suite.run_tests("default", &["--run-ignored=only"])
}

/// Runs the doctests that `make test` excludes. `e2e` and `fuzz` have none.
fn doctests(suite: &mut Suite<'_>) -> anyhow::Result<()> {
    let packages = ["--package=metastore-client", "--package=bench", "--package=compat"];
    suite.run_doctests(&[&packages[..], &["--locked", "--features=rocksdb"]].concat())
}

/// Builds only the server again, as `make run` does.
fn without_rocksdb(suite: &mut Suite<'_>) -> anyhow::Result<()> {
    let programs = build(suite.cargo(&["build", "--locked", "--bin=metastore"]))?;
    let server = programs.first().context("cargo has built no program")?;

    // The build of the tests replaces the file.
    let copy = server.with_file_name("metastore-without-rocksdb");
    std::fs::copy(server, &copy).context("copy the server")?;

    suite.variables.insert("METASTORE_WITHOUT_ROCKSDB", copy.into());
    suite.run_tests("default", &["-E", WITHOUT_ROCKSDB])
}

fn long(suite: &mut Suite<'_>) -> anyhow::Result<()> {
    build_references(suite.root, REFERENCE_BUILDS)?;
    let scale = std::env::var_os(SEARCH_SCALE).unwrap_or_else(|| "10".into());
    suite.variables.insert(SEARCH_SCALE, scale);

    let others = [UPGRADES, SANITIZERS, PACKAGES, WITHOUT_ROCKSDB, SHARED_WRITES];
    let filter = format!("not ({})", others.join(" | "));
    suite.begin_coverage()?;
    suite.run_tests("all", &["--run-ignored=all", "-E", &filter])?;
    suite.run_doctests(WORKSPACE)?;
    suite.end_coverage()?;

    // The test exists only for this processor.
    if cfg!(target_arch = "x86_64") {
        suite.run_tests("all", &["-E", SHARED_WRITES])?;
    }

    Ok(())
}

fn file_faults(suite: &mut Suite<'_>) -> anyhow::Result<()> {
    let selection = std::env::var_os(FILE_FAULTS).unwrap_or_else(|| "all".into());
    suite.variables.insert(FILE_FAULTS, selection);

    suite.run_tests("all", &["--no-capture", "-E", "binary_id(file-faults::enumeration)"])
}

fn upgrades(suite: &mut Suite<'_>) -> anyhow::Result<()> {
    build_references(suite.root, PREVIOUS_RELEASE)?;
    suite.run_tests("all", &["--run-ignored=all", "-E", UPGRADES])
}

fn sanitizers(suite: &mut Suite<'_>) -> anyhow::Result<()> {
    suite.run_tests("all", &["--run-ignored=all", "-E", SANITIZERS])
}

fn packages(suite: &mut Suite<'_>) -> anyhow::Result<()> {
    // `testkit::programs` reads the variables.
    for (arch, variable) in [("", "METASTORE_RELEASE"), ("arm64", "METASTORE_RELEASE_ARM64")] {
        // The release for the other processor is still tested.
        if let Err(error) = dist(suite.root, arch) {
            suite.fail(&format!("make dist ARCH={arch}"), &error)?;
            continue;
        }

        let mut directory = script(suite.root, "scripts/release/directory");
        directory.env("ARCH", arch);
        suite.variables.insert(variable, output(directory)?.trim().into());
    }

    suite.run_tests("all", &["--run-ignored=all", "-E", PACKAGES])
}

fn chart(suite: &mut Suite<'_>) -> anyhow::Result<()> {
    dist(suite.root, "")?;

    let mut stories = script(suite.root, "dev/kubelet/run");
    stories.arg(newest_image(suite.root)?);
    suite.run_and_count("the chart on a kubelet", stories)
}

fn embedding(suite: &mut Suite<'_>) -> anyhow::Result<()> {
    suite.run_and_count("a crate that embeds members", script(suite.root, "scripts/test-embedding"))
}

fn mutants(suite: &mut Suite<'_>) -> anyhow::Result<()> {
    suite.run_and_count("mutants", crate::simulator::replay_mutants(suite.root))
}

fn memory(suite: &mut Suite<'_>) -> anyhow::Result<()> {
    make_test(suite, "")?;

    let member = ["--locked", "--package=e2e", "--features=e2e", "--test=member"];
    suite.run_nextest("default", &[&member[..], &["process::engines::"]].concat())
}

/// Leaves out the tests that take half of the time and execute few further lines.
fn coverage(suite: &mut Suite<'_>) -> anyhow::Result<()> {
    let slow = "(package(/^(sim|bench)$/) & kind(test)) | binary_id(e2e::etcd) \
        | (binary_id(e2e::deploy) - test(/^pods::/))";

    suite.begin_coverage()?;
    suite.run_tests("default", &["-E", &format!("not ({slow} | {WITHOUT_ROCKSDB})")])?;
    suite.end_coverage()
}

fn make_test(suite: &mut Suite<'_>, features: &str) -> anyhow::Result<()> {
    for arguments in MAKE_TEST.map(|it| it.replace("$(TEST_FEATURES)", features)) {
        let mut tests = cargo(suite.root);
        tests.args(arguments.split_whitespace()).args(["--locked", "--no-fail-fast"]);
        tests.args(["--", "--test-threads=8"]).env("METASTORE_REQUIRE_TOOLS", "1");
        suite.run_and_count(&format!("cargo {arguments}"), tests)?;
    }

    Ok(())
}

/// The tests call these scripts as well, but a compiler would then take the cores from the members
/// of other tests.
fn build_references(root: &Path, builds: &[&[&str]]) -> anyhow::Result<()> {
    timed("build the programs to compare with", || {
        for build in builds {
            let mut script = script(root, build[0]);
            script.args(&build[1..]).stdout(Stdio::null());
            // The test that needs the program decides whether to skip or to fail without it.
            succeeds(script)?;
        }

        Ok(())
    })
}

/// Packs a release in another process, because its scripts read `ARCH` from the environment.
fn dist(root: &Path, arch: &str) -> anyhow::Result<()> {
    run(cargo(root).args(["xtask", "dist"]).env("ARCH", arch).env("PGO", "no"))
}

/// The image for this machine that `make dist` has packed last.
fn newest_image(root: &Path) -> anyhow::Result<PathBuf> {
    let suffix = format!("-{}-image.tar", std::env::consts::ARCH);
    let files = std::fs::read_dir(root.join("dist")).context("list dist")?.flatten();
    let newest = files
        .filter(|file| file.file_name().to_string_lossy().ends_with(&suffix))
        .max_by_key(|file| file.metadata().and_then(|it| it.modified()).ok());
    Ok(newest.context("dist has no image for this machine")?.path())
}

#[test]
fn the_stage_product_has_the_commands_of_the_makefile() {
    let lines = include_str!("../../../Makefile").lines();
    let commands =
        lines.filter_map(|line| line.trim().strip_prefix("'$(CARGO) ")?.split('\'').next());

    assert_eq!(commands.collect::<Vec<_>>(), MAKE_TEST);
}

/// Otherwise CI would not run its tests.
#[test]
fn every_package_outside_the_product_belongs_to_a_stage() {
    for entry in std::fs::read_dir(crate::root().join("dev")).expect("a directory").flatten() {
        let name = entry.file_name().into_string().expect("text");
        let has_code = entry.path().join("Cargo.toml").exists() && !name.starts_with("features-");

        let is_tool = TOOLS.split(['(', '|', ')']).any(|tool| tool == name);
        assert!(!has_code || is_tool || name == "e2e", "add {name} to TOOLS");
    }
}
