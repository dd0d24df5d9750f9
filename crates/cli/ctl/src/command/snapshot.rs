//! `snapshot save`: all data of a member in a file.

use std::path::PathBuf;

use clap::Subcommand;
use ctl_core::cluster::Context;
use ctl_core::failure::{Exit, Failure};
use ctl_core::input::exactly;
use ctl_core::output::{list, print_json, print_line};
use ctl_core::snapshot::save;
use serde_json::json;

#[derive(Debug, Subcommand)]
pub(crate) enum Snapshot {
    /// Writes all data of one member to a file.
    Save {
        #[arg(value_name = "FILE")]
        files: Vec<PathBuf>,
    },
}

impl Snapshot {
    pub(crate) async fn run(self, context: &Context) -> Result<(), Failure> {
        let Snapshot::Save { files } = self;
        let [file] = exactly(files, "snapshot save expects one argument <filename>")?;
        context.output()?;
        let endpoints = &context.options.endpoints;
        if endpoints.len() != 1 {
            let endpoints = list(endpoints);
            let message = format!(
                "snapshot must be requested to one selected node, not multiple {endpoints}"
            );
            return Err(Failure::new(Exit::Interrupted, message));
        }
        let cluster = context.connect().await?;
        let version =
            save(&cluster, &file).await.map_err(|failure| failure.with_exit(Exit::Interrupted))?;
        if context.adds_json() {
            return print_json(&json!({"file": file.to_string_lossy(), "version": version}));
        }
        print_line(format_args!("Snapshot saved at {}", file.display()))?;
        if version.is_empty() { Ok(()) } else { print_line(format!("Server version {version}")) }
    }
}
