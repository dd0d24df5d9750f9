//! All settings under their current names, with their final values.
//!
//! ```text
//!   command line + environment   ─┐
//!            or                   ├─▶ Settings ──settle──▶ Settings ──build──▶ Config
//!   configuration file           ─┘    as given   (old names, support, defaults)
//! ```
//!
//! `settle` applies the [`FlagSupport`] of each flag: an old name sets the new one unless that is given
//! as well, a flag without effect causes a notice, and a flag that is unsafe to ignore an error. None
//! of this happens if the value is the default.
//!
//! A variable or key that etcd 3.7 does not read is *lenient*: it may be left over from an older etcd, or belong to another program.
//! If its value is invalid, it is ignored with a warning.

pub(crate) mod numbers;
mod tiny_durations;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use super::duration::GoDuration;
use super::error::{InvalidConfig, chain};
use super::flags::{self, Flag, FlagSupport, RETIRED};
use super::notice::Notice;
use crate::flags::gates::FeatureGates;
use crate::flags::log_levels::LogLevels;
use crate::flags::urls::Url;
use crate::flags::value::Value;
use crate::image::Image;

/// The defaults of older versions of etcd that 3.7 rejects, by flag. Their sample configurations spell them out.
const FORMER_DEFAULTS: [(&str, &str); 2] =
    [("logger", "capnslog"), ("discovery-fallback", "proxy")];

/// Where the value of a setting comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    Default,
    /// The configuration file.
    File,
    /// The environment variable of this name.
    Variable(String),
    /// The flag of this name, which may be an old one.
    Flag(&'static str),
}

/// Every setting with its value and its source.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// Before `settle`, only those that were given, under old names as well.
    values: BTreeMap<&'static str, Value>,
    /// Of those that were given.
    sources: BTreeMap<&'static str, Source>,
    /// The variable or key of each lenient setting.
    lenient: BTreeMap<&'static str, String>,
    /// The durations that the file gives as plain numbers.
    pub(super) without_unit: BTreeSet<&'static str>,
    notices: Vec<Notice>,
    image: Option<Image>,
    /// The directory in use. It is not among `values`, where a reload would take it for a change of the file.
    pub(super) data_dir: PathBuf,
}

impl Settings {
    pub(super) fn in_image(image: Option<Image>) -> Settings {
        Settings { image, ..Settings::default() }
    }

    pub(super) fn choose_data_dir(&mut self) -> Result<PathBuf, InvalidConfig> {
        let given = self.nonempty("data-dir").filter(|_| self.is_set("data-dir"));
        let path = given.map_or_else(|| format!("{}.etcd", self.text("name")), str::to_owned);
        self.data_dir = match &self.image {
            Some(image) => image.data_dir(path.as_ref(), given.is_some())?,
            None => path.into(),
        };
        Ok(self.data_dir.clone())
    }

    pub(super) fn set(&mut self, name: &'static str, value: Value, source: Source) {
        self.values.insert(name, value);
        self.sources.insert(name, source);
        self.lenient.remove(name);
    }

    /// Takes the outcome of reading a lenient variable or key that sets the flag `name`.
    pub(super) fn tolerate(
        &mut self,
        name: &'static str,
        setting: &str,
        read: Result<(), InvalidConfig>,
    ) {
        let setting = setting.to_owned();
        match read {
            Ok(()) => drop(self.lenient.insert(name, setting)),
            // The value may be the password of another program.
            Err(InvalidConfig::Variable { source, .. }) => {
                self.note(Notice::Ignored { setting, why: chain(&source) });
            }
            Err(error) => self.note(Notice::Ignored { setting, why: chain(&error) }),
        }
    }

    /// Removes the lenient setting that has caused an error. Returns whether there is one.
    pub(super) fn ignore_cause_of(&mut self, error: &InvalidConfig) -> bool {
        let Some(blamed) = error.blamed() else { return false };
        let is_cause = |name: &&str| match flags::find(name).map(|flag| flag.support) {
            Some(FlagSupport::Renamed(now) | FlagSupport::BecameGate(now)) => now == blamed,
            _ => *name == blamed,
        };
        let cause = self.lenient.keys().copied().find(is_cause);
        let Some((name, setting)) = cause.and_then(|name| self.lenient.remove_entry(name)) else {
            return false;
        };
        self.values.remove(name);
        self.sources.remove(name);
        self.notices
            .retain(|notice| !matches!(notice, Notice::Variable { name, .. } if *name == setting));
        self.note(Notice::Ignored { setting, why: chain(error) });
        true
    }

    /// Applies old names, support and defaults.
    pub(super) fn settle(mut self) -> Result<Settings, InvalidConfig> {
        for flag in RETIRED {
            self.redirect(flag);
        }
        for flag in flags::all() {
            self.replace_former_default(flag);
            self.check_support(flag)?;
            self.values.entry(flag.name).or_insert_with(|| default_of(flag));
        }
        // Old names without a successor: `redirect` has removed the others.
        for flag in RETIRED {
            self.check_support(flag)?;
        }
        tiny_durations::check(&mut self)?;
        Ok(self)
    }

    fn replace_former_default(&mut self, flag: &'static Flag) {
        let former = FORMER_DEFAULTS.iter().find(|(name, _)| *name == flag.name);
        let Some(former) = former.and_then(|(_, text)| flag.kind.parse(text).ok()) else { return };
        let is_strict = self.values.get("strict-flags") == Some(&Value::Bool(true));
        if !is_strict && self.values.get(flag.name) == Some(&former) {
            self.values.remove(flag.name);
            self.note(Notice::Adjusted { flag: flag.name, used: flag.default.to_owned() });
        }
    }

    /// Sets the successor of an old name.
    fn redirect(&mut self, old: &Flag) {
        let (name, value) = match old.support {
            FlagSupport::Renamed(name) => {
                let Some(value) = self.values.remove(old.name) else { return };
                (name, value)
            }
            FlagSupport::BecameGate(gate) => return self.redirect_to_gate(old, gate),
            FlagSupport::Implies(name, text) => {
                if self.values.remove(old.name) != Some(Value::Bool(true)) {
                    return;
                }
                let flag = flags::find(name).expect("a successor has a row");
                (name, flag.kind.parse(text).expect("an implied value has the flag's kind"))
            }
            _ => return,
        };
        self.notices.push(Notice::Renamed { flag: old.name, now: format!("--{name}") });
        let source = self.sources.remove(old.name);
        if !self.sources.contains_key(name) {
            self.values.insert(name, value);
            self.sources.extend(source.map(|source| (name, source)));
        }
    }

    fn redirect_to_gate(&mut self, old: &Flag, gate: &'static str) {
        let Some(Value::Bool(on)) = self.values.remove(old.name) else { return };
        let now = format!("--feature-gates={gate}={on}");
        self.notices.push(Notice::Renamed { flag: old.name, now });
        let gates = self.values.entry("feature-gates");
        let gates = gates.or_insert_with(|| Value::Gates(FeatureGates::default()));
        if let Value::Gates(gates) = gates {
            gates.set(gate, on);
        }
        if let Some(source) = self.sources.remove(old.name) {
            self.sources.entry("feature-gates").or_insert(source);
        }
    }

    /// Warns or refuses if the value is not the default.
    fn check_support(&mut self, flag: &'static Flag) -> Result<(), InvalidConfig> {
        match self.values.get(flag.name) {
            Some(value) if *value != default_of(flag) => {}
            _ => return Ok(()),
        }
        match flag.support {
            FlagSupport::Warned(instead) => {
                self.notices.push(Notice::NoEffect { flag: flag.name, instead });
                Ok(())
            }
            FlagSupport::Refused(why) => {
                Err(InvalidConfig::Unsafe { setting: format!("--{}", flag.name), why })
            }
            _ => Ok(()),
        }
    }

    /// Whether it was given.
    pub(super) fn is_set(&self, name: &str) -> bool {
        self.sources.contains_key(name)
    }

    pub fn source(&self, name: &str) -> &Source {
        self.sources.get(name).unwrap_or(&Source::Default)
    }

    /// The value of a text flag for which an empty one means none.
    pub(super) fn nonempty(&self, name: &str) -> Option<&str> {
        Some(self.text(name)).filter(|text| !text.is_empty())
    }

    /// The value of a list of URLs for which an empty one means the default, as in etcd.
    pub(super) fn urls_or_default(&self, name: &str) -> Vec<Url> {
        match (self.urls(name), flags::find(name).map(default_of)) {
            (given, Some(Value::Urls(default))) if given.is_empty() => default,
            (given, _) => given,
        }
    }

    pub(super) fn note(&mut self, notice: Notice) {
        self.notices.push(notice);
    }

    pub(super) fn take_notices(&mut self) -> Vec<Notice> {
        std::mem::take(&mut self.notices)
    }

    pub(super) fn value(&self, name: &str) -> &Value {
        self.values.get(name).unwrap_or_else(|| panic!("no row for --{name}"))
    }
}

/// # Panics
/// If the default is not of the flag's kind, which a test excludes.
fn default_of(flag: &Flag) -> Value {
    let parsed = flag.kind.parse(flag.default);
    parsed.unwrap_or_else(|error| panic!("default of --{}: {error}", flag.name))
}

/// Typed access. It panics if the flag has another type, which is a bug in our code.
macro_rules! getter {
    ($name:ident, $variant:ident, $type:ty, $read:expr) => {
        pub(super) fn $name(&self, name: &str) -> $type {
            match self.value(name) {
                Value::$variant(value) => $read(value),
                other => panic!("--{name} holds {other:?}"),
            }
        }
    };
}

impl Settings {
    getter!(text, Text, &str, String::as_str);
    getter!(switch, Bool, bool, |value: &bool| *value);
    getter!(int, Int, i64, |value: &i64| *value);
    getter!(uint, Uint, u64, |value: &u64| *value);
    getter!(duration, Duration, GoDuration, |value: &GoDuration| *value);
    getter!(urls, Urls, Vec<Url>, Vec::clone);
    getter!(texts, Texts, &[String], Vec::as_slice);
    getter!(gates, Gates, FeatureGates, FeatureGates::clone);
    getter!(levels, Levels, LogLevels, LogLevels::clone);
}
