//! Assembles and unpacks the image, and does to a bundle what the options of `docker run` do.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};
use tempfile::TempDir;
use testkit::READY;
use testkit::programs::{checkout, released, skipped};

use crate::container::{self, Container, succeed};

/// Dropping it deletes its bundles and volumes too.
pub(super) struct Image {
    pub(super) archive: PathBuf,
    directory: TempDir,
}

impl Image {
    /// `None` means that the test is skipped.
    pub(super) fn assemble() -> Option<Image> {
        container::available()?;
        for tool in ["umoci", "skopeo", "ip"] {
            if Command::new(tool).output().is_err() {
                return skipped(&format!("there is no {tool} (Debian: umoci, skopeo, iproute2)"));
            }
        }
        let directory = tempfile::tempdir().expect("make a directory");
        let mut script = Command::new(checkout().join("scripts/release/image"));
        let output = succeed(script.arg(released()?.join("metastore")).arg(directory.path()));
        let archive = PathBuf::from(output.trim().strip_prefix("packed ").expect("a path"));
        succeed(Command::new("tar").arg("-xf").arg(&archive).current_dir(directory.path()));
        Some(Image { archive, directory })
    }

    pub(super) fn bundle(&self) -> Bundle<'_> {
        let path = self.directory.path().join(format!("bundle-{:x}", fastrand::u64(..)));
        let image = format!("--image={}:latest", self.directory.path().display());
        succeed(Command::new("umoci").args(["unpack", &image]).arg(&path));
        container::configure(&path, |_| {});
        Bundle { image: self, path }
    }

    /// Where a named volume is on this machine.
    pub(super) fn volume(&self, name: &str) -> PathBuf {
        self.directory.path().join("volumes").join(name)
    }
}

pub(super) struct Bundle<'a> {
    image: &'a Image,
    pub(super) path: PathBuf,
}

impl Bundle<'_> {
    pub(super) fn serve(&self) -> Container {
        let member = self.start();
        member.process.wait_for_line(READY);
        member
    }

    pub(super) fn start(&self) -> Container {
        Container::start(&self.path)
    }

    /// A new volume gets the mode of the directory in the image, as with Docker.
    pub(super) fn volume(&self, name: &str, target: &str) -> &Self {
        let source = self.image.volume(name);
        if !source.exists() {
            let mode = self.file(target).metadata().expect("the image has it").permissions();
            fs::create_dir_all(&source).expect("make the volume");
            fs::set_permissions(&source, mode).expect("set its mode");
        }
        self.edit(|config| {
            let mounts = config["mounts"].as_array_mut().expect("a list");
            mounts.retain(|mount| mount["destination"] != target);
            mounts.push(json!({"destination": target, "source": source, "options": ["bind"]}));
        })
    }

    /// `--user ID:ID --read-only --cap-drop ALL`
    pub(super) fn restrict(&self, id: u32) -> &Self {
        self.edit(|config| {
            config["process"]["user"] = json!({"uid": id, "gid": id});
            config["process"]["capabilities"] = json!({});
            config["root"]["readonly"] = true.into();
        })
    }

    pub(super) fn network(&self, namespace: &Path) -> &Self {
        self.edit(|config| {
            let all = config["linux"]["namespaces"].as_array_mut().expect("a list");
            all.retain(|entry| entry["type"] != "network");
            all.push(json!({"type": "network", "path": namespace}));
        })
    }

    pub(super) fn variable(&self, name: &str, value: &str) -> &Self {
        let entry = json!(format!("{name}={value}"));
        self.edit(|config| config["process"]["env"].as_array_mut().expect("a list").push(entry))
    }

    pub(super) fn command<'w>(&self, words: impl IntoIterator<Item = &'w str>) -> &Self {
        self.edit(|config| config["process"]["args"] = words.into_iter().collect())
    }

    pub(super) fn edit(&self, edit: impl FnOnce(&mut Value)) -> &Self {
        container::configure(&self.path, edit);
        self
    }

    /// Where a file of the container is on this machine.
    pub(super) fn file(&self, path: &str) -> PathBuf {
        self.path.join(format!("rootfs{path}"))
    }
}

pub(super) fn exec(container: &Container, line: &str) -> String {
    succeed(container.runc("exec").args(line.split(' ')))
}

pub(super) fn stop(mut member: Container) {
    let code = member.process.terminate().and_then(|status| status.code());
    assert_eq!(code, Some(0), "{}", member.process.log());
}
