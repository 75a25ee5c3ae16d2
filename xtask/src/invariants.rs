//! Keeps the manual's numbered invariants in step with what checks them.
//!
//! An invariant is a list item that begins with its number in bold, such as `- **I1**`. It must
//! link to the file of an assertion, a test or a checker, and the link's text must occur in that
//! file or in its path. A checker that is renamed or deleted is thus noticed.

use anyhow::Context as _;
use pulldown_cmark::{Event, Parser, Tag, TagEnd};
use std::path::Path;

const PAGES: &str = "docs/internals";

/// Returns one message for each invariant without a checker, and each checker that does not exist.
pub fn check(root: &Path) -> anyhow::Result<Vec<String>> {
    let folder = root.join(PAGES);
    let read = |link: &str| std::fs::read_to_string(folder.join(link)).ok();

    let mut problems = Vec::new();
    for entry in std::fs::read_dir(&folder)? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        if name.ends_with(".md") {
            let text = read(&name).with_context(|| format!("cannot read {PAGES}/{name}"))?;
            let found = problems_of(&text, read).into_iter();
            problems.extend(found.map(|problem| format!("{PAGES}/{name}: {problem}")));
        }
    }
    problems.sort();
    Ok(problems)
}

fn problems_of(page: &str, read: impl Fn(&str) -> Option<String>) -> Vec<String> {
    let events = Vec::from_iter(Parser::new(page));
    let mut problems = Vec::new();
    for item in events.split(|event| matches!(event, Event::Start(Tag::Item))).skip(1) {
        let end = item.iter().position(|event| matches!(event, Event::End(TagEnd::Item)));
        let item = &item[..end.unwrap_or(item.len())];
        let Some(number) = number_of(item) else { continue };

        let checkers = Vec::from_iter(item.windows(2).filter_map(checker));
        if checkers.is_empty() {
            problems.push(format!("{number} has no checker: link to one as [`NAME`](FILE)"));
        }
        for (name, file) in checkers {
            if !read(file).is_some_and(|source| source.contains(name) || file.contains(name)) {
                problems.push(format!("{number} is checked by `{name}`, which {file} lacks"));
            }
        }
    }
    problems
}

/// The bold word with which a list item begins, if that is a capital letter and digits.
fn number_of<'a>(item: &'a [Event<'_>]) -> Option<&'a str> {
    let item = item.strip_prefix(&[Event::Start(Tag::Paragraph)]).unwrap_or(item);
    let [Event::Start(Tag::Strong), Event::Text(word), ..] = item else { return None };
    let digits = word.strip_prefix(|letter: char| letter.is_ascii_uppercase())?;
    digits.parse::<u32>().is_ok().then_some(word)
}

/// The text and the target of a link whose text is code, and whose target is no page.
fn checker<'a>(pair: &'a [Event<'_>]) -> Option<(&'a str, &'a str)> {
    let [Event::Start(Tag::Link { dest_url, .. }), Event::Code(name)] = pair else { return None };
    (!dest_url.contains(".md")).then_some((name, dest_url))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invariant_needs_a_checker_that_exists() {
        let page = "- **I1** Holds: [`kept`](a.rs).\n\
                    - **I2** Links only to [`a page`](b.md).\n\
                    - **I3** Was renamed: [`kept`](a.rs),\n  [`gone`](a.rs).\n\
                    - **Plain** bold text.\n\
                    - **I4** Has none.\n\n\
                    Prose with [`kept`](a.rs).\n";
        let read = |file: &str| (file == "a.rs").then(|| "fn kept() {}".to_string());
        assert_eq!(
            problems_of(page, read),
            [
                "I2 has no checker: link to one as [`NAME`](FILE)",
                "I3 is checked by `gone`, which a.rs lacks",
                "I4 has no checker: link to one as [`NAME`](FILE)",
            ]
        );
    }
}
