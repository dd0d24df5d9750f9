//! Saved options by name, so that nobody has to type addresses and certificates again: `use staging`.
//!
//! ```text
//! ~/.config/metastore/contexts.json
//! {"current":"staging","contexts":{"staging":{"endpoints":"10.0.0.1:2379","cacert":"/home/me/ca.crt"}}}
//! ```
//!
//! `environment` decides when they are used.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use ctl_core::cluster::Context;
use ctl_core::failure::{Exit, Failure};
use ctl_core::output::{Text, say};
use serde::{Deserialize, Serialize};
use serde_json::json;

/// The name for no saved options.
pub(crate) const NO_CONTEXT: &str = "default";

/// Options that are paths, which must be valid in every folder.
const PATHS: [&str; 4] = ["cacert", "cert", "key", "password-file"];

/// Options that are not saved.
const SECRETS: [&str; 2] = ["password", "auth-jwt-token"];

/// Variables that name a cluster.
const OVERRIDING_VARIABLES: [&str; 3] =
    ["ETCDCTL_ENDPOINTS", "ETCDCTL_DISCOVERY_SRV", "ETCDCTL_CONTEXT"];

/// Options by name.
type Options = BTreeMap<String, String>;

#[derive(Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(deny_unknown_fields)]
struct Contexts {
    #[serde(skip_serializing_if = "Option::is_none")]
    current: Option<String>,
    contexts: BTreeMap<String, Options>,
}

/// The options with this name, or those that `use` has chosen. A name that is not known is an
/// error, because the command would reach the default endpoint instead.
pub(crate) fn options(name: Option<&str>) -> Result<Options, Failure> {
    let path = path();
    let mut saved = path.as_deref().map(Contexts::read).transpose()?.unwrap_or_default();
    let path = path.unwrap_or_default();

    let current = saved.current.take().filter(|current| !current.is_empty());
    let Some(chosen) = name.or(current.as_deref()) else { return Ok(Options::new()) };
    let options = match saved.contexts.remove(chosen) {
        Some(options) if name != Some(NO_CONTEXT) => options,
        _ if chosen == NO_CONTEXT => Options::new(),
        _ if name.is_some() => return Err(saved.unknown(chosen)),
        _ => {
            let place = format!("\"current\" in {}", path.display());
            return Err(saved.unknown(chosen).map_message(|why| format!("{place}: {why}")));
        }
    };

    if let Some(option) = options.keys().find(|option| !is_option(option)) {
        let message = format!("{}: {chosen:?} has the unknown option {option:?}", path.display());
        return Err(Failure::error(message).advise("Correct the file. `options` lists the names."));
    }
    Ok(options)
}

fn is_option(name: &str) -> bool {
    let definition = ctl_core::options::Options::definition();
    definition.get_arguments().any(|option| option.get_long() == Some(name))
}

/// The names of all saved options.
pub(crate) fn names() -> Vec<String> {
    let saved = path().and_then(|path| Contexts::read(&path).ok()).unwrap_or_default();
    saved.contexts.into_keys().chain([NO_CONTEXT.to_owned()]).collect()
}

fn path() -> Option<PathBuf> {
    let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty());
    let folder = variable("XDG_CONFIG_HOME").map(PathBuf::from);
    let folder = folder.or_else(|| Some(PathBuf::from(variable("HOME")?).join(".config")))?;
    Some(folder.join("metastore").join("contexts.json"))
}

/// The command `use`.
pub(crate) fn change(context: &Context, name: Option<&str>, delete: bool) -> Result<(), Failure> {
    let Some(path) = path() else {
        let failure = Failure::new(Exit::Io, "there is no folder for saved options");
        return Err(failure.advise("Set HOME or XDG_CONFIG_HOME."));
    };
    let mut saved = Contexts::read(&path)?;
    if let Some(name) = name {
        let mut given = context.given.clone();
        given.retain(|name, _| !["context", "yes"].contains(&name.as_str()));
        // By themselves, these are meant for this command, and must not replace the saved endpoints.
        if given.keys().all(|name| ["write-out", "debug"].contains(&name.as_str())) {
            given.clear();
        }
        match delete {
            true => saved.delete(name)?,
            false => saved.choose(name, given)?,
        }
        saved.write(&path)?;
    }
    for variable in OVERRIDING_VARIABLES {
        if saved.current.is_some() && std::env::var_os(variable).is_some_and(|it| !it.is_empty()) {
            say(format_args!(
                "Warning: {variable} is set, so commands ignore the selected context. Unset it, or pass --context."
            ));
        }
    }
    context.report(&saved.list(), &json!(saved))
}

impl Contexts {
    fn read(path: &Path) -> Result<Contexts, Failure> {
        let doing = || format!("read {}", path.display());
        let text = match conventions::text_file::read(path) {
            Ok(text) => text,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Contexts::default()),
            Err(error) => return Err(Failure::io(&doing(), &error)),
        };
        serde_json::from_str(&text).map_err(|error| {
            Failure::new(Exit::Io, format!("{}: {error}", doing()))
                .advise("Correct the file, or delete it.")
        })
    }

    fn write(&self, path: &Path) -> Result<(), Failure> {
        let text = serde_json::to_string_pretty(self).expect("strings can always be written");
        let folder = path.parent().expect("it was joined");
        let written = std::fs::create_dir_all(folder).and_then(|()| std::fs::write(path, text));
        written.map_err(|error| Failure::io(&format!("write {}", path.display()), &error))
    }

    fn unknown(&self, name: &str) -> Failure {
        let known: Vec<&str> = self.contexts.keys().map(String::as_str).collect();
        let advice = match known.is_empty() {
            true => "Save some first: `use NAME --endpoints=…`.".to_owned(),
            false => format!("Known are: {}.", known.join(", ")),
        };
        Failure::arguments(format!("no options are saved as {name:?}")).advise(advice)
    }

    /// Uses the options of this name from now on, after `given` has replaced them.
    fn choose(&mut self, name: &str, mut given: Options) -> Result<(), Failure> {
        if SECRETS.iter().any(|secret| given.contains_key(*secret))
            || given.get("user").is_some_and(|user| user.contains(':'))
        {
            let failure = Failure::arguments("passwords and tokens are not saved");
            return Err(failure.advise("Save only the name, with `--user NAME`."));
        }
        for path in PATHS {
            let Some(path) = given.get_mut(path) else { continue };
            let absolute = std::path::absolute(&*path);
            let absolute = absolute.map_err(|error| Failure::io("find the folder", &error))?;
            *path = absolute.to_string_lossy().into_owned();
        }
        if name == NO_CONTEXT {
            if !given.is_empty() {
                return Err(Failure::arguments(format!("{NO_CONTEXT:?} stands for no options")));
            }
            self.current = None;
            return Ok(());
        }
        if !given.is_empty() {
            self.contexts.insert(name.to_owned(), given);
        } else if !self.contexts.contains_key(name) {
            return Err(self.unknown(name));
        }
        self.current = Some(name.to_owned());
        Ok(())
    }

    fn delete(&mut self, name: &str) -> Result<(), Failure> {
        self.contexts.remove(name).ok_or_else(|| self.unknown(name))?;
        if self.current.as_deref() == Some(name) {
            self.current = None;
        }
        Ok(())
    }

    fn list(&self) -> Text {
        let mut text = Text::default();
        let mark = |is_current| if is_current { '*' } else { ' ' };
        text.line(format_args!("{} {NO_CONTEXT}", mark(self.current.is_none())));
        for (name, options) in &self.contexts {
            let options = options.iter().map(|(name, value)| format!(" --{name}={value}"));
            let options: String = options.collect();
            let mark = mark(self.current.as_ref() == Some(name));
            text.line(format_args!("{mark} {name}{options}"));
        }
        text
    }
}

#[test]
fn options_are_saved_chosen_and_forgotten() {
    let given = |name: &str, value: &str| Options::from([(name.to_owned(), value.to_owned())]);
    let mut saved = Contexts::default();
    saved.choose("a", given("endpoints", "a:1")).expect("new");
    saved.choose("b", given("key", "b.key")).expect("new");
    assert!(saved.contexts["b"]["key"].ends_with("/b.key"));
    saved.choose("a", Options::new()).expect("it is known");
    assert_eq!(saved.current.as_deref(), Some("a"));
    saved.delete("a").expect("it is known");
    assert_eq!(saved.current, None);
    for (name, given) in [
        ("a", Options::new()),
        ("b", given("password", "x")),
        ("b", given("auth-jwt-token", "x")),
        ("b", given("user", "alice:x")),
        (NO_CONTEXT, given("endpoints", "a:1")),
    ] {
        assert!(saved.choose(name, given).is_err(), "{name}");
    }
    let json = serde_json::to_string(&saved).expect("strings");
    assert_eq!(serde_json::from_str::<Contexts>(&json).expect("the same"), saved);
}
