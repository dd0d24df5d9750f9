//! Runs the selected faults against the server. `dev/README.md` lists the variables.

#[test]
fn no_fault_of_a_file_breaks_a_promise() -> anyhow::Result<()> {
    file_faults::enumerate()
}
