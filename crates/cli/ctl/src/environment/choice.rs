//! Chooses the options from flags, variables and a context, so that a command reaches the cluster that was named, and no other
//! cluster gets its credentials.
//!
//! ```text
//! flags   before   --context   before   variables   before   ETCDCTL_CONTEXT   before   the context that `use` has selected
//! ```
//!
//! The first source with endpoints names the cluster. A later source with other endpoints adds no credentials.

use std::collections::BTreeMap;

use ctl_core::failure::Failure;

use crate::contexts::NO_CONTEXT;

/// Options by name.
pub(super) type Options = BTreeMap<String, String>;

const ADDRESS: &[&str] = &["endpoints", "discovery-srv"];
const LOGIN: &[&str] = &["user", "auth-jwt-token"];
const PASSWORD: &[&str] = &["password", "password-file"];
const KEYSPACE: &[&str] = &["keyspace"];
const CERTIFICATE: &[&str] = &["cert", "key"];

/// The options that mean the same for every cluster.
const GENERAL: &[&str] = &[
    "command-timeout",
    "debug",
    "dial-timeout",
    "hex",
    "keepalive-time",
    "keepalive-timeout",
    "max-recv-bytes",
    "max-request-bytes",
    "write-out",
    "yes",
];

#[derive(Debug, Default, PartialEq)]
pub(super) struct Choice {
    /// Those that the flags lack.
    pub(super) added: Options,
    pub(super) warning: Option<String>,
}

/// `saved` returns the context with a name, or the selected one.
pub(super) fn choose(
    flags: &Options,
    variables: &Options,
    saved: impl FnOnce(Option<&str>) -> Result<Options, Failure>,
) -> Result<Choice, Failure> {
    let mut chosen = flags.clone();
    let mut warning = None;
    if let Some(name) = flags.get("context") {
        let context = saved(Some(name))?;
        check_context(name, flags, &context)?;
        // Flags that name another member of the context's cluster have brought their own credentials.
        add_all(&mut chosen, &context);
        let is_foreign = is_other_cluster(&chosen, variables)
            || (name == NO_CONTEXT && has(variables, ADDRESS) && !has(flags, ADDRESS));
        if is_foreign && has(variables, KEYSPACE) && !has(&chosen, KEYSPACE) {
            let failure = Failure::arguments(
                "ETCDCTL_KEYSPACE belongs to other endpoints than the context's",
            );
            return Err(failure.advise("Pass `--keyspace`, or unset ETCDCTL_KEYSPACE."));
        }
        add(&mut chosen, variables, is_foreign);
    } else {
        let is_foreign = is_other_cluster(flags, variables);
        if is_foreign {
            warning = ignored_credentials(flags, variables);
        }
        add_keyspace(&mut chosen, variables);
        add(&mut chosen, variables, is_foreign);
        if let Some(name) = variables.get("context") {
            let context = saved(Some(name))?;
            let is_foreign = is_other_cluster(&chosen, &context);
            if is_foreign && !has(flags, ADDRESS) {
                let failure = Failure::error(
                    "ETCDCTL_CONTEXT and the other variables name different clusters",
                );
                return Err(failure
                    .advise("Unset ETCDCTL_CONTEXT or ETCDCTL_ENDPOINTS, or pass `--context`."));
            }
            add_keyspace(&mut chosen, &context);
            add(&mut chosen, &context, is_foreign);
        } else if !has(&chosen, ADDRESS) {
            add_all(&mut chosen, &saved(None)?);
        }
    }
    chosen.retain(|name, _| !flags.contains_key(name));
    Ok(Choice { added: chosen, warning })
}

/// Rejects flags that would send the credentials of a context to other endpoints.
fn check_context(name: &str, flags: &Options, context: &Options) -> Result<(), Failure> {
    let is_sent = |group| has(context, group) && !has(flags, group);
    if !is_other_cluster(flags, context) || !(is_sent(LOGIN) || is_sent(CERTIFICATE)) {
        return Ok(());
    }
    Err(Failure::arguments(format!(
        "the endpoints are not those of the context {name:?}, whose credentials they would get"
    ))
    .advise("Omit `--context` or `--endpoints`, or pass `--user`, `--cert` and `--key` yourself."))
}

fn ignored_credentials(flags: &Options, variables: &Options) -> Option<String> {
    let is_ignored = |group| has(variables, group) && !has(flags, group);
    [LOGIN, CERTIFICATE, &["cacert"]].into_iter().any(is_ignored).then(|| {
        "The variables name other endpoints, so their user and certificates are not used."
            .to_owned()
    })
}

/// `--endpoints` may be another address of the same cluster, where the command would reach `default` without its keyspace.
fn add_keyspace(chosen: &mut Options, source: &Options) {
    if !has(chosen, KEYSPACE) {
        chosen.extend(source.get_key_value("keyspace").map(owned));
    }
}

fn add(chosen: &mut Options, source: &Options, is_foreign: bool) {
    let mut source = source.clone();
    source.retain(|name, _| !is_foreign || GENERAL.contains(&name.as_str()));
    add_all(chosen, &source);
}

/// Adds the options that are missing. Those that are alternatives to each other come from one source.
fn add_all(chosen: &mut Options, source: &Options) {
    let is_other_user = has(chosen, LOGIN) && has(source, LOGIN) && user(chosen) != user(source);
    let has_password =
        has(chosen, PASSWORD) || chosen.get("user").is_some_and(|it| it.contains(':'));
    // `NAME:PASSWORD` completes the same name without a password.
    if !is_other_user
        && !has_password
        && chosen.contains_key("user")
        && let Some((_, password)) = source.get("user").and_then(|it| it.split_once(':'))
        && !has(source, PASSWORD)
    {
        chosen.insert("password".to_owned(), password.to_owned());
    }
    let is_decided = |name: &str| match name {
        _ if ADDRESS.contains(&name) => has(chosen, ADDRESS),
        _ if LOGIN.contains(&name) => has(chosen, LOGIN),
        _ if PASSWORD.contains(&name) => has(chosen, PASSWORD) || is_other_user,
        _ => chosen.contains_key(name),
    };
    let added: Options = source.iter().filter(|(name, _)| !is_decided(name)).map(owned).collect();
    chosen.extend(added);
}

/// Whether both name endpoints, and the first names some that the second lacks.
fn is_other_cluster(first: &Options, second: &Options) -> bool {
    has(first, ADDRESS) && has(second, ADDRESS) && !is_part_of(first, second)
}

fn is_part_of(first: &Options, second: &Options) -> bool {
    let (part, all) = (addresses(first), addresses(second));
    !part.is_empty() && part.iter().all(|address| all.contains(address))
}

fn addresses(options: &Options) -> Vec<&str> {
    let endpoints =
        ADDRESS.iter().filter_map(|name| options.get(*name)).flat_map(|it| it.split(','));
    endpoints
        .map(|it| it.split_once("://").map_or(it, |(_, rest)| rest).trim().trim_end_matches('/'))
        .collect()
}

fn user(options: &Options) -> Option<&str> {
    options.get("user")?.split(':').next()
}

fn has(options: &Options, names: &[&str]) -> bool {
    names.iter().any(|name| options.contains_key(*name))
}

fn owned((name, value): (&String, &String)) -> (String, String) {
    (name.clone(), value.clone())
}

#[test]
fn a_cluster_is_chosen_together_with_its_credentials() {
    let options = |text: &str| -> Options {
        let pairs = text.split_whitespace().filter_map(|it| it.split_once('='));
        pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    };
    let staging = "endpoints=s1,s2 user=ada cacert=s.crt";
    let production = "endpoints=p1,p2 user=root:p cert=p.crt key=p.key keyspace=shop hex=true";
    for (flags, variables, added) in [
        ("", "", Some(staging)),
        ("", production, Some(production)),
        ("", "user=bob", Some("endpoints=s1,s2 user=bob cacert=s.crt")),
        ("context=staging", production, None),
        (
            "context=staging keyspace=default",
            production,
            Some("endpoints=s1,s2 user=ada cacert=s.crt hex=true"),
        ),
        ("context=staging", "discovery-srv=p password=p", Some(staging)),
        ("context=staging", "user=root password=p", Some(staging)),
        ("context=staging", "auth-jwt-token=p", Some(staging)),
        ("context=staging", "password=s", Some("endpoints=s1,s2 user=ada cacert=s.crt password=s")),
        ("context=staging", "user=ada:s", Some("endpoints=s1,s2 user=ada cacert=s.crt password=s")),
        ("context=default", production, None),
        ("context=default keyspace=shop", production, Some("hex=true")),
        ("context=staging endpoints=http://s2/", "", Some("user=ada cacert=s.crt")),
        ("context=staging endpoints=p1", "", None),
        ("context=staging endpoints=s3 user=ada", "", Some("cacert=s.crt")),
        ("endpoints=s1", "", Some("")),
        ("endpoints=s1", production, Some("keyspace=shop hex=true")),
        ("endpoints=p2 user=bob", production, Some("cert=p.crt key=p.key keyspace=shop hex=true")),
        ("endpoints=p1", "user=root:p", Some("user=root:p")),
        ("endpoints=p1", "context=staging", Some("context=staging")),
        ("endpoints=s3", "context=shop", Some("context=shop keyspace=shop")),
        ("context=bare", "endpoints=p1", Some("endpoints=p1 keyspace=shop")),
        ("", "context=staging endpoints=p1", None),
        (
            "",
            "context=staging user=bob",
            Some("context=staging endpoints=s1,s2 user=bob cacert=s.crt"),
        ),
    ] {
        let saved = |name: Option<&str>| {
            Ok(options(match name {
                Some(NO_CONTEXT) => "",
                Some("shop") => "endpoints=s1 user=ada keyspace=shop",
                Some("bare") => "keyspace=shop",
                _ => staging,
            }))
        };
        let choice = choose(&options(flags), &options(variables), saved);
        assert_eq!(choice.ok().map(|it| it.added), added.map(options), "{flags} | {variables}");
    }
}
