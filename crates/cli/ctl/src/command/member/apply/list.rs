//! Parses the list of wanted members.

use ctl_core::failure::{Exit, Failure};
use plans::members::Wanted;

use crate::command::member::check_url;

/// As in `--initial-cluster`, a member with several URLs has an entry for each. An empty entry is an error: it may come from an unset
/// variable, and would remove a member.
pub(super) fn parse(list: &str) -> Result<Vec<Wanted>, Failure> {
    let mut wanted: Vec<Wanted> = Vec::new();
    for entry in list.split(',') {
        let parts = entry.split_once('=').map(|(name, url)| (name.trim(), url.trim()));
        let Some((name, url)) = parts.filter(|(name, _)| !name.is_empty()) else {
            return Err(Failure::arguments(format!(
                "{entry:?} does not have the form NAME=PEER_URL"
            ))
            .advise("List all members: `m1=http://10.0.0.1:2380,m2=http://10.0.0.2:2380`."));
        };
        check_url(url).map_err(|failure| failure.with_exit(Exit::BadArguments))?;
        if url.contains("://:") {
            return Err(Failure::arguments(format!("the URL of {name} has no host: {url}")));
        }
        if wanted.iter().any(|it| it.peer_urls.contains(url)) {
            return Err(Failure::arguments(format!("the list has {url} twice")));
        }
        match wanted.iter_mut().find(|it| it.name == name) {
            Some(known) => known.peer_urls.extend([url.to_owned()]),
            None => {
                wanted.push(Wanted { name: name.to_owned(), peer_urls: [url.to_owned()].into() })
            }
        }
    }
    Ok(wanted)
}

#[test]
fn each_entry_needs_a_name_and_a_url_of_its_own() {
    let wanted = parse("a=http://a:1, b=http://b:1,a=http://a:2").expect("it is valid");
    let counts: Vec<_> = wanted.iter().map(|it| (it.name.as_str(), it.peer_urls.len())).collect();
    assert_eq!(counts, [("a", 2), ("b", 1)]);
    for list in [
        "",
        "a",
        "a=",
        "=http://a:1",
        "a=a:1",
        "a=http://:1",
        "a=http://a:1,",
        "a=http://a:1,b=http://a:1",
    ] {
        assert!(parse(list).is_err(), "{list}");
    }
}
