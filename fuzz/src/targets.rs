//! The targets. Each is a function that panics if an input breaks a promise.

pub mod authority;
pub mod commands;
pub mod log;
pub mod requests;
pub mod snapshot;

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    fn replay(name: &str, target: fn(&[u8])) {
        let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus").join(name);
        let mut inputs_count = 0;
        for entry in std::fs::read_dir(corpus).expect("the corpus exists") {
            let path = entry.expect("an input").path();
            // After a panic, the last line names the input.
            eprintln!("{}", path.display());
            target(&std::fs::read(path).expect("read an input"));
            inputs_count += 1;
        }
        assert!(inputs_count > 0, "the corpus of {name} is empty");
    }

    #[test]
    fn the_corpus_of_authority_passes() {
        replay("authority", authority::run);
    }

    #[test]
    fn the_corpus_of_commands_passes() {
        replay("commands", commands::run);
    }

    #[test]
    fn the_corpus_of_log_passes() {
        replay("log", log::run);
    }

    #[test]
    fn the_corpus_of_requests_passes() {
        replay("requests", requests::run);
    }

    #[test]
    fn the_corpus_of_snapshot_passes() {
        replay("snapshot", snapshot::run);
    }
}
