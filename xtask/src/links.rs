//! Checks the relative links and heading anchors of all tracked Markdown files.
//!
//! A link target must be tracked by git, so that it also exists in a fresh clone. Anchors follow
//! GitHub's rules. External links are not fetched.

use anyhow::{Context as _, ensure};
use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path, PathBuf};
use std::process::{Command, Output};

/// The anchors that one page defines and the links that it contains.
#[derive(Default)]
struct Page {
    anchors: BTreeSet<String>,
    /// Line number and target.
    links: Vec<(usize, String)>,
}

/// Returns one message for each broken link in the repository at `root`.
pub fn check(root: &Path) -> anyhow::Result<Vec<String>> {
    let output: Output = Command::new("git").args(["ls-files", "-z"]).current_dir(root).output()?;
    ensure!(output.status.success(), "git ls-files: {}", String::from_utf8_lossy(&output.stderr));
    let files: BTreeSet<PathBuf> = String::from_utf8(output.stdout)?
        .split_terminator('\0')
        .map(PathBuf::from)
        .filter(|file| root.join(file).exists())
        .collect();
    let mut pages: BTreeMap<PathBuf, Page> = BTreeMap::new();
    for file in files.iter().filter(|file| file.extension().is_some_and(|it| it == "md")) {
        let text: String = std::fs::read_to_string(root.join(file))
            .with_context(|| format!("cannot read {}", file.display()))?;
        pages.insert(file.clone(), Page::parse(&text));
    }
    Ok(broken_links(&files, &pages))
}

impl Page {
    fn parse(text: &str) -> Page {
        let mut page: Page = Page::default();
        let mut heading: String = String::new();
        for (event, range) in Parser::new_ext(text, Options::ENABLE_TABLES).into_offset_iter() {
            match event {
                Event::Start(Tag::Heading { .. }) => heading.clear(),
                Event::Text(words) | Event::Code(words) => heading.push_str(&words),
                Event::End(TagEnd::Heading(_)) => page.add_anchor(&heading),
                Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. }) => {
                    let line: usize = text[..range.start].matches('\n').count() + 1;
                    page.links.push((line, dest_url.into_string()));
                }
                _ => {}
            }
        }
        page
    }

    /// A repeated heading gets the suffixes `-1`, `-2` and so on.
    fn add_anchor(&mut self, heading: &str) {
        let slug: String = heading
            .to_lowercase()
            .replace(' ', "-")
            .replace(|c: char| !c.is_alphanumeric() && c != '-' && c != '_', "");
        let mut anchor: String = slug.clone();
        let mut repeats: usize = 0;
        while !self.anchors.insert(anchor) {
            repeats += 1;
            anchor = format!("{slug}-{repeats}");
        }
    }
}

fn broken_links(files: &BTreeSet<PathBuf>, pages: &BTreeMap<PathBuf, Page>) -> Vec<String> {
    let mut problems: Vec<String> = Vec::new();
    for (file, page) in pages {
        for (line, link) in &page.links {
            if link.contains("://") || link.starts_with("mailto:") {
                continue;
            }
            let (path, anchor): (&str, &str) = link.split_once('#').unwrap_or((link, ""));
            // A directory exists if a tracked file is in it.
            let target: Option<PathBuf> = resolve(file, path)
                .filter(|target| files.iter().any(|file| file.starts_with(target)));
            let reason: &str = match target.map(|target| pages.get(&target)) {
                None => "no such tracked file",
                Some(Some(page)) if !anchor.is_empty() && !page.anchors.contains(anchor) => {
                    "no such heading"
                }
                Some(_) => continue,
            };
            problems.push(format!("{}:{line}: broken link {link}: {reason}", file.display()));
        }
    }
    problems
}

/// The repository path that `path` names on the page `from`, or `None` if it is outside.
fn resolve(from: &Path, path: &str) -> Option<PathBuf> {
    if path.is_empty() {
        return Some(from.into());
    }
    let mut target: PathBuf = from.parent()?.into();
    for component in Path::new(path).components() {
        match component {
            Component::Normal(name) => target.push(name),
            Component::CurDir => {}
            Component::ParentDir if target.pop() => {}
            _ => return None,
        }
    }
    Some(target)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The problems of `docs/a.md`, which has this text, in a small repository.
    fn problems(text: &str) -> Vec<String> {
        let readme: &str = "# Top\n## 1. Use `nacre df`, now!\n## Top\n```\n# Comment\n```\n";
        let pages: BTreeMap<PathBuf, Page> = BTreeMap::from([
            ("README.md".into(), Page::parse(readme)),
            ("docs/a.md".into(), Page::parse(text)),
        ]);
        let files: BTreeSet<PathBuf> = pages.keys().cloned().chain(["src/b.rs".into()]).collect();
        broken_links(&files, &pages)
    }

    #[test]
    fn valid_links_and_code_are_accepted() {
        let text: &str = "# Own\n[a](#own) [b](../README.md#1-use-nacre-df-now) \
            [c](../README.md#top-1) [d](../src/) [e](./../src/b.rs#L1) [f](https://example.com/x) \
            `[g](gone.md)`\n```\n[h](gone.md)\n```\n";
        assert_eq!(problems(text), Vec::<String>::new());
    }

    #[test]
    fn broken_links_are_reported_with_their_line() {
        for (link, reason) in [
            ("gone.md", "no such tracked file"),
            ("README.md", "no such tracked file"),
            ("../../README.md", "no such tracked file"),
            ("../sr", "no such tracked file"),
            ("#top", "no such heading"),
            ("../README.md#top-2", "no such heading"),
            ("../README.md#comment", "no such heading"),
        ] {
            for markup in ["[wrapped\ntext]", "![image]"] {
                let expected: String = format!("docs/a.md:2: broken link {link}: {reason}");
                assert_eq!(problems(&format!("# Own\n{markup}({link})\n")), [expected]);
            }
        }
    }
}
