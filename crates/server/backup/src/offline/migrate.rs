//! `etcdutl migrate`: scripts call it before they exchange the version of etcd. A data directory of MetaStore needs no change.

use std::path::Path;

use anyhow::{Result, bail};
use config::ETCD_VERSION;
use serde_json::json;
use storage::data_dir::{DataDir, DataDirError};

use crate::arguments::{Arguments, BadArguments};
use crate::snapshot::write_out::Report;

/// The oldest version of whose files etcdutl knows the format.
const TARGET_MIN: (u32, u32) = (3, 5);

pub(crate) fn run(arguments: &Arguments) -> Result<String> {
    arguments.refuse_files()?;
    let required = |name: &str| {
        let value = arguments.get(name);
        value.ok_or_else(|| BadArguments(format!("required flag(s) \"{name}\" not set")))
    };
    let (data_dir, target) = (required("data-dir")?, required("target-version")?);
    check_target(target)?;
    let text = match DataDir::stamp_of(Path::new(data_dir)) {
        Ok(Some(_)) => format!(
            "{data_dir} needs no migration: the format of MetaStore does not depend on the version of etcd\n"
        ),
        Err(DataDirError::Etcd { .. }) => format!(
            "{data_dir} belongs to etcd and was not changed: MetaStore takes over the data of etcd 3.4 to 3.7 as it is\n"
        ),
        Ok(None) => bail!("there is no member in {data_dir}"),
        Err(error) => return Err(error.into()),
    };
    Ok(Report { text, json: json!({"data_dir": data_dir, "changed": false}) }.output(arguments))
}

fn check_target(target: &str) -> Result<(), BadArguments> {
    let version = |text: &str| {
        let (major, minor) = text.split_once('.')?;
        Some((major.parse::<u32>().ok()?, minor.parse::<u32>().ok()?))
    };
    let newest = ETCD_VERSION.rsplit_once('.').map_or(ETCD_VERSION, |(newest, _)| newest);
    match version(target) {
        None => Err(BadArguments(format!(
            "wrong target version format, expected \"X.Y\", got {target:?}"
        ))),
        Some(found) if found < TARGET_MIN || Some(found) > version(newest) => {
            Err(BadArguments(format!(
                "target version {target:?} not supported: it is between \"3.5\" and {newest:?}"
            )))
        }
        Some(_) => Ok(()),
    }
}

#[test]
fn only_versions_that_etcdutl_knows_are_accepted() {
    for (target, is_accepted) in [
        ("3.5", true),
        ("3.7", true),
        ("3.4", false),
        ("3.99", false),
        ("3.6.1", false),
        ("", false),
    ] {
        assert_eq!(check_target(target).is_ok(), is_accepted, "{target}");
    }
}
