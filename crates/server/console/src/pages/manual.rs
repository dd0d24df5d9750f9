//! The pages of the manual to which findings and alarms refer. They are part of the binary, so they describe the running release, and
//! need no network.

use axum::response::Response;
use maud::{Html, html};
use url::Url;

use super::layout;
use crate::formats::markdown;
use crate::formats::sentence::{self, Span};
use crate::{Problem, Result, Visit};

struct Topic {
    /// Below the directory of the manual.
    path: &'static str,
    text: &'static str,
}

macro_rules! topics {
    ($($path:literal,)*) => {
        &[$(Topic { path: $path, text: include_str!(concat!("../../../../../docs/", $path)) }),*]
    };
}

static TOPICS: &[Topic] = topics![
    "configuration.md",
    "keyspaces.md",
    "migration.md",
    "operations/backup.md",
    "operations/engine.md",
    "operations/explain.md",
    "operations/install.md",
    "operations/monitoring.md",
    "operations/out-of-space.md",
    "operations/regions.md",
    "operations/resize.md",
    "operations/sizing.md",
    "operations/slow-disk.md",
    "operations/upgrade.md",
    "repair.md",
    "security.md",
];

pub(crate) fn page(visit: &Visit) -> Result<Response> {
    let topic = Topic::find(visit.text("topic"))
        .ok_or_else(|| Problem::not_found(visit.t("There is no such page.", "没有这个页面。")))?;
    let url_of = |link: &str| Some(Target::resolve(topic.path, link)?.url(visit));
    let content =
        html! { article.card.manual lang="en" { (markdown::render(topic.text, &url_of)) } };
    Ok(layout::page(visit, topic.title(), content))
}

/// A sentence of ours, with its commands as code and its paths as links. See [`sentence::spans`] for `names`.
pub(crate) fn linked(visit: &Visit, text: &str, names: &[&str]) -> Html {
    let show = |span: Span<'_>| match span {
        Span::Code(code) => html! { code { (code) } },
        Span::Link { text, target } => match Target::resolve("", target) {
            Some(target) => html! { a href=(target.url(visit)) { (target.heading) } },
            None => html! { (text) },
        },
        Span::Text(text) => html! { (text) },
    };
    html! { @for span in sentence::spans(text, names) { (show(span)) } }
}

impl Topic {
    fn find(path: &str) -> Option<&'static Topic> {
        TOPICS.iter().find(|topic| topic.path == path)
    }

    fn title(&self) -> &'static str {
        self.heading(None).unwrap_or(self.path)
    }

    /// The first one if there is no anchor.
    fn heading(&self, anchor: Option<&str>) -> Option<&'static str> {
        markdown::headings(self.text)
            .find(|text| anchor.is_none_or(|anchor| anchor == markdown::anchor(text)))
    }
}

/// A heading that exists. No part of its URL comes from the text that has named it.
struct Target {
    path: &'static str,
    heading: &'static str,
}

impl Target {
    /// `link` is relative to the topic with the path `from`.
    fn resolve(from: &str, link: &str) -> Option<Target> {
        let url = Url::parse("file:///manual/").ok()?.join(from).ok()?.join(link).ok()?;
        let topic = Topic::find(url.path().strip_prefix("/manual/")?)?;
        Some(Target { path: topic.path, heading: topic.heading(url.fragment())? })
    }

    fn url(&self, visit: &Visit) -> String {
        let page = visit.link("manual", &[("topic", self.path)]);
        format!("{page}#{}", markdown::anchor(self.heading))
    }
}

#[cfg(test)]
mod tests {
    use std::path::{Path, PathBuf};

    use super::*;

    #[test]
    fn a_link_leads_to_a_heading_of_the_manual_or_nowhere() {
        let heading = |link| Target::resolve("operations/slow-disk.md", link).map(|it| it.heading);
        assert_eq!(heading("../repair.md#lost-quorum"), Some("Lost quorum"));
        assert_eq!(heading("#leader-changes"), Some("Leader changes"));
        assert_eq!(heading("upgrade.md"), Some("Upgrade and restart"));
        for link in ["#none", "../../repair.md", "javascript:a", "https://a.test/repair.md"] {
            assert_eq!(heading(link), None, "{link}");
        }
    }

    #[test]
    fn the_console_has_every_page_that_a_finding_names() {
        let own = Path::new(env!("CARGO_MANIFEST_DIR"));
        let mut paths: Vec<PathBuf> =
            ["src", "../api/src", "../../shared/key-tools/src"].map(|it| own.join(it)).into();
        while let Some(path) = paths.pop() {
            if let Ok(entries) = path.read_dir() {
                paths.extend(entries.map(|entry| entry.expect("an entry").path()));
                continue;
            }
            let source = std::fs::read_to_string(&path).expect("a source file");
            let code = source.lines().filter(|line| !line.trim_start().starts_with("//"));
            for span in code.flat_map(|line| sentence::spans(line, &[])) {
                let Span::Link { target, .. } = span else { continue };
                let is_known = target.is_empty() || Target::resolve("", target).is_some();
                assert!(is_known, "{} names {target}", path.display());
            }
        }
    }
}
