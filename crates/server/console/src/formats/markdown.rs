//! Shows a page of the manual. Its HTML is left out, so that all markup comes from the templates here.

use maud::{Html, html};
use pulldown_cmark::{Event, HeadingLevel, OffsetIter, Options, Parser, Tag};

/// `url_of` returns `None` for a link that leads nowhere in the console.
pub(crate) fn render(page: &str, url_of: &dyn Fn(&str) -> Option<String>) -> Html {
    let events = Parser::new_ext(page, Options::ENABLE_TABLES).into_offset_iter();
    Renderer { page, events, url_of }.children(false)
}

pub(crate) fn headings(page: &str) -> impl Iterator<Item = &str> {
    let events = Parser::new(page).into_offset_iter();
    events
        .filter(|(event, _)| matches!(event, Event::Start(Tag::Heading { .. })))
        .map(|(_, range)| heading_text(&page[range]))
}

/// The name of a heading in links.
pub(crate) fn anchor(heading: &str) -> String {
    let mut anchor = heading.to_lowercase().replace(' ', "-");
    anchor.retain(|it| it.is_alphanumeric() || matches!(it, '-' | '_'));
    anchor
}

fn heading_text(line: &str) -> &str {
    line.trim_start_matches('#').trim()
}

struct Renderer<'a> {
    page: &'a str,
    events: OffsetIter<'a>,
    url_of: &'a dyn Fn(&str) -> Option<String>,
}

impl Renderer<'_> {
    /// Everything up to the end of the current element.
    fn children(&mut self, is_table_head: bool) -> Html {
        let (page, mut parts) = (self.page, Vec::new());
        while let Some((event, range)) = self.events.next() {
            parts.push(match event {
                Event::Start(tag) => self.element(&tag, &page[range], is_table_head),
                Event::End(_) => break,
                Event::Text(text) => html! { (&*text) },
                Event::Code(code) => html! { code { (&*code) } },
                _ => html! { " " },
            });
        }
        html! { @for part in parts { (part) } }
    }

    fn element(&mut self, tag: &Tag<'_>, source: &str, is_in_table_head: bool) -> Html {
        let inner = self.children(*tag == Tag::TableHead);
        let id = || anchor(heading_text(source));
        match tag {
            Tag::Heading { level: HeadingLevel::H1, .. } => html! { h1 id=(id()) { (inner) } },
            Tag::Heading { level: HeadingLevel::H2, .. } => html! { h2 id=(id()) { (inner) } },
            Tag::Heading { .. } => html! { h3 id=(id()) { (inner) } },
            Tag::Paragraph => html! { p { (inner) } },
            Tag::CodeBlock(_) => html! { pre { (inner) } },
            Tag::List(Some(first)) => html! { ol start=(first) { (inner) } },
            Tag::List(None) => html! { ul { (inner) } },
            Tag::Item => html! { li { (inner) } },
            Tag::Table(_) => html! { div.scroll tabindex="0" { table { (inner) } } },
            Tag::TableHead => html! { thead { tr { (inner) } } },
            Tag::TableRow => html! { tr { (inner) } },
            Tag::TableCell if is_in_table_head => html! { th scope="col" { (inner) } },
            Tag::TableCell => html! { td { (inner) } },
            Tag::Strong => html! { strong { (inner) } },
            Tag::Emphasis => html! { em { (inner) } },
            Tag::Link { dest_url, .. } => match (self.url_of)(dest_url) {
                Some(url) => html! { a href=(url) { (inner) } },
                None => html! { span title=(&**dest_url) { (inner) } },
            },
            _ => inner,
        }
    }
}

#[test]
fn a_page_has_only_our_markup_and_links() {
    let page = "## A b\n\n`<c>`<i>[d](e.md)[f](g.md)\n\n```sh\n# h\n```\n";
    let shown = render(page, &|link| (link == "e.md").then(|| "/e".to_owned())).into_string();
    let expected = "<h2 id=\"a-b\">A b</h2><p><code>&lt;c&gt;</code> <a href=\"/e\">d</a><span title=\"g.md\">f</span></p><pre># h\n</pre>";
    assert_eq!(shown, expected);
    assert_eq!(headings(page).collect::<Vec<_>>(), ["A b"]);
}
