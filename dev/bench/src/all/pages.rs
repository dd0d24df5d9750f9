//! The two pages of the manual that have generated sections. A section may be on either page, or on both.
//!
//! ```text
//! <!-- bench: NAME -->      a run replaces what stands between the two comments
//! <!-- end -->
//! ```

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};

const FILES: [&str; 2] = ["performance.md", "performance-details.md"];
const END: &str = "<!-- end -->";

pub(super) struct Pages(Vec<Page>);

struct Page {
    path: PathBuf,
    text: String,
}

impl Pages {
    pub(super) fn read(directory: &Path) -> Result<Pages> {
        let mut pages = Vec::new();
        for file in FILES {
            let path = directory.join(file);
            let text =
                fs::read_to_string(&path).with_context(|| format!("read {}", path.display()))?;
            pages.push(Page { path, text });
        }
        Ok(Pages(pages))
    }

    /// Replaces the text of a section. The files change only with [`save`](Self::save).
    pub(super) fn replace(&mut self, name: &str, text: &str) -> Result<()> {
        let begin = format!("<!-- bench: {name} -->");
        ensure!(self.0.iter().any(|page| page.text.contains(&begin)), "no page has {begin}");
        for page in &mut self.0 {
            let Some((before, rest)) = page.text.split_once(&begin) else { continue };
            let after = rest.split_once(END).filter(|(old, _)| !old.contains("<!--"));
            let (_, after) = after
                .with_context(|| format!("{} lacks {END} after {begin}", page.path.display()))?;
            page.text = format!("{before}{begin}\n{text}{END}{after}");
        }
        Ok(())
    }

    pub(super) fn save(&self) -> Result<()> {
        for Page { path, text } in &self.0 {
            fs::write(path, text).with_context(|| format!("write {}", path.display()))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_named_section_changes() {
        let page = |text: &str| Page { path: PathBuf::new(), text: text.to_owned() };
        let old = "a\n<!-- bench: x -->\nold\n<!-- end -->\n<!-- bench: y -->\n<!-- end -->\n";
        let mut pages = Pages(vec![page("other"), page(old)]);
        pages.replace("x", "new\n").expect("it is there");
        assert_eq!(pages.0[0].text, "other");
        assert_eq!(pages.0[1].text, old.replace("old", "new"));
        pages.replace("z", "").expect_err("no such section");
        let mut damaged = Pages(vec![page(&old.replacen(END, "", 1))]);
        damaged.replace("x", "").expect_err("it would swallow the next one");
    }
}
