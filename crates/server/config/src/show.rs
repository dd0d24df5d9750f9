//! The settings as a configuration file: what `metastore config show` prints.
//!
//! ```text
//! name: "m1" # --name
//! max-txn-ops: 256 # ETCD_MAX_TXN_OPS
//! #max-leases: 10000000 # default
//! ```
//!
//! So a member that was started with flags can continue with a file. Secrets are left out.

use std::fmt::Write;

use super::flags::{Flag, FlagSupport, GROUPS};
use super::settings::{Settings, Source};
use crate::flags::urls;
use crate::flags::value::{Kind, Value};
use crate::sources::file::NOT_IN_FILES;

impl Settings {
    /// The settings as a configuration file, each with its source.
    pub fn to_yaml(&self) -> String {
        let mut text = String::new();
        for group in GROUPS {
            let lines = group.flags.iter().filter_map(|flag| self.line(flag));
            let lines: String = lines.collect();
            if !lines.is_empty() {
                write!(text, "# {}\n{lines}\n", group.title).expect("a string takes everything");
            }
        }
        text
    }

    fn line(&self, flag: &Flag) -> Option<String> {
        let entry = self.entry(flag)?;
        let source = match self.source(flag.name) {
            // The rest has no effect.
            Source::Default if flag.support != FlagSupport::Works => return None,
            Source::Default => return Some(format!("#{entry} # default\n")),
            Source::File => "file".to_owned(),
            Source::Variable(name) => name.clone(),
            Source::Flag(name) => format!("--{name}"),
        };
        Some(if flag.is_secret() {
            format!("#{}: (a secret) # {source}\n", flag.name)
        } else {
            format!("{entry} # {source}\n")
        })
    }

    /// `name: value`, as in a file. `None` if files do not have this setting.
    pub fn entry(&self, flag: &Flag) -> Option<String> {
        if NOT_IN_FILES.contains(&flag.name) {
            return None;
        }
        let value = self.derived(flag.name).unwrap_or_else(|| self.value(flag.name).clone());
        Some(format!("{}: {}", flag.name, yaml(&value, flag.kind)))
    }

    /// The values of settings that are not given, if they are not the default of the row.
    fn derived(&self, name: &str) -> Option<Value> {
        if self.is_set(name) {
            return None;
        }
        let member = self.text("name");
        match name {
            "data-dir" => Some(Value::Text(self.data_dir.display().to_string())),
            "initial-cluster" => {
                let urls = self.urls("initial-advertise-peer-urls");
                let members: Vec<String> =
                    urls.iter().map(|url| format!("{member}={url}")).collect();
                Some(Value::Text(members.join(",")))
            }
            _ => None,
        }
    }
}

fn yaml(value: &Value, kind: Kind) -> String {
    // JSON is YAML, too.
    let quoted = |text: &str| serde_json::Value::from(text).to_string();
    match value {
        Value::Text(text) => quoted(text),
        Value::Bool(value) => value.to_string(),
        Value::Int(number) => number.to_string(),
        Value::Uint(number) => number.to_string(),
        Value::Duration(duration) => quoted(&duration.to_string()),
        Value::Urls(list) => quoted(&urls::join(list)),
        Value::Texts(texts) if kind == Kind::Sequence => {
            serde_json::Value::from(texts.clone()).to_string()
        }
        Value::Texts(texts) => quoted(&texts.join(",")),
        Value::Gates(gates) => quoted(&gates.to_string()),
        Value::Levels(levels) => quoted(&levels.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use crate::{Config, Loaded};

    fn shown(flags: &[&str]) -> (String, Loaded) {
        let loaded = Config::from_flags(flags).expect("valid");
        (loaded.settings.to_yaml(), loaded)
    }

    #[test]
    fn each_setting_has_its_source_and_secrets_are_left_out() {
        let (text, _) = shown(&[
            "--name=m1",
            "--experimental-max-learners=2",
            "--snapshot-count=7",
            "--encryption-key-command=vault read key",
        ]);
        for line in [
            "name: \"m1\" # --name",
            "#data-dir: \"m1.etcd\" # default",
            "max-learners: 2 # --experimental-max-learners",
            "snapshot-count: 7 # --snapshot-count",
            "#encryption-key-command: (a secret) # --encryption-key-command",
            "#encryption-key-file: \"\" # default",
            "#corrupt-check-time: \"1m0s\" # default",
        ] {
            assert!(text.lines().any(|shown| shown == line), "{line} in\n{text}");
        }
        assert!(!text.contains("vault"));
        assert!(!text.contains("backend-batch-limit"), "it has no effect");
    }

    #[test]
    fn what_is_shown_is_a_file_with_the_same_settings() {
        let (text, loaded) = shown(&[
            "--name=a #1 \"x\"",
            "--listen-client-urls=http://127.0.0.1:1,unix:///tmp/a.sock",
            "--advertise-client-urls=http://a:1",
            "--log-outputs=stdout,/tmp/a.log",
            "--log-level=warn,server::peer=debug",
            "--feature-gates=CompactHashCheck=true,FastLeaseKeepAlive=false",
            "--cors=a,b",
            "--grpc-keepalive-interval=90s",
            "--quota-backend-bytes=-1",
            "--unsafe-no-fsync",
        ]);
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("metastore.yaml");
        std::fs::write(&path, &text).expect("written");
        let read = Config::read_file(path).expect("a valid file");
        assert_eq!(format!("{:#?}", read.config), format!("{:#?}", loaded.config), "{text}");
    }
}
