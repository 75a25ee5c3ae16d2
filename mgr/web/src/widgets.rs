//! The parts that pages are built from. `maud` escapes every value.

use crate::cache::Data;
use crate::format;
use crate::query::{Query, link};
use maud::{Markup, html};
use nacre_admin::status::Severity;
use nacre_explain::Explanation;

pub const PAGE_ROWS: usize = 50;

/// Each has a colour and a shape, so that colour is never the only sign.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tone {
    Bad,
    Warn,
    Unknown,
    Good,
}

impl Tone {
    pub fn class(self) -> &'static str {
        match self {
            Tone::Bad => "bad",
            Tone::Warn => "warn",
            Tone::Unknown => "unknown",
            Tone::Good => "good",
        }
    }
}

pub fn severity(severity: Severity) -> (Tone, &'static str) {
    match severity {
        Severity::Ok => (Tone::Good, "Healthy"),
        Severity::Warning => (Tone::Warn, "Warning"),
        Severity::Error => (Tone::Bad, "Error"),
    }
}

pub fn badge(tone: Tone, text: &str) -> Markup {
    html! { span.badge.(tone.class()) { (text) } }
}

pub fn command(line: &str) -> Markup {
    html! { span.command { code { (line) } button type="button" data-copy { "Copy" } } }
}

/// A message of ours, whose commands stand between backticks.
pub fn prose(text: &str) -> Markup {
    html! {
        @for (index, part) in text.split('`').enumerate() {
            @if index % 2 == 1 { code { (part) } } @else { (part) }
        }
    }
}

/// A bar that is filled to `share`, from 0 to 1.
pub fn bar(share: f64, class: &str) -> Markup {
    let width = format!("{:.1}%", share.clamp(0.0, 1.0) * 100.0);
    html! { svg.bar.(class) aria-hidden="true" { rect width=(width) height="100%" {} } }
}

/// A bar with its percentage; a dash if the total is unknown.
pub fn usage(used: u64, total: u64) -> Markup {
    let share = used as f64 / total as f64;
    let class = match share {
        0.95.. => "bad",
        0.85.. => "warn",
        _ => "",
    };
    html! {
        @if total == 0 { "–" } @else {
            span.usage { (bar(share, class)) (format!("{:.0}%", share * 100.0)) }
        }
    }
}

pub fn card(title: &str, body: Markup) -> Markup {
    html! { section.card { h2 { (title) } (body) } }
}

pub fn empty(text: &str) -> Markup {
    html! { p.empty { (prose(text)) } }
}

pub fn facts(facts: &[(&str, String)]) -> Markup {
    html! { dl.facts { @for (name, value) in facts { div { dt { (name) } dd { (value) } } } } }
}

/// Headings that start with `>` are those of numbers, whose cells have the class `n`.
pub fn table(name: &str, headings: &[&str], rows: impl IntoIterator<Item = Markup>) -> Markup {
    let mut rows = rows.into_iter().peekable();
    if rows.peek().is_none() {
        return empty(&format!("No {name}."));
    }
    html! {
        .scroll tabindex="0" role="group" aria-label=(name) {
            table {
                thead { tr { @for heading in headings {
                    th.n[heading.starts_with('>')] scope="col" { (heading.trim_start_matches('>')) }
                } } }
                tbody { @for row in rows { tr { (row) } } }
            }
        }
    }
}

/// Links that set one parameter, as values with their labels.
pub fn tabs<'a>(
    name: &str,
    current: &str,
    all: impl IntoIterator<Item = (&'a str, &'a str)>,
) -> Markup {
    html! {
        .tabs { @for (value, label) in all {
            a href=(link("", &[(name, value)]))
            aria-current=[(value == current).then_some("true")] { (label) }
        } }
    }
}

pub fn search(query: &Query, label: &str) -> Markup {
    html! {
        form.search role="search" data-keep {
            @for (name, value) in query.iter().filter(|(name, _)| !["q", "page"].contains(name)) {
                input type="hidden" name=(name) value=(value);
            }
            input type="search" name="q" value=(query.get("q")) placeholder=(label)
            aria-label=(label);
            button { "Search" }
        }
    }
}

/// Tests text against the search box, ignoring case.
pub fn matcher(query: &Query) -> impl Fn(&str) -> bool + use<> {
    let wanted = query.get("q").trim().to_lowercase();
    move |text| wanted.is_empty() || text.to_lowercase().contains(&wanted)
}

/// The requested page of a list, and the links to its neighbours.
pub fn paged<'a, T>(query: &Query, items: &'a [T], rows: usize) -> (&'a [T], Markup) {
    let pages = items.len().div_ceil(rows).max(1);
    let page = query.get("page").parse().unwrap_or(1).clamp(1, pages);
    let (start, end) = ((page - 1) * rows, items.len().min(page * rows));
    let to = |page: usize| query.link_with("page", &page.to_string());
    let links = html! {
        @if pages > 1 {
            p.pager {
                span { (start + 1) "–" (end) " of " (format::number(items.len() as u64)) }
                @if page > 1 { a.button href=(to(page - 1)) { "Previous" } }
                @if page < pages { a.button href=(to(page + 1)) { "Next" } }
            }
        }
    };
    (&items[start..end], links)
}

/// For a page's second list, which shows only its first rows.
pub fn omitted(rows: usize) -> Markup {
    html! { @if rows > PAGE_ROWS { p.muted { (rows - PAGE_ROWS) " more: search by name." } } }
}

pub fn explanation(explanation: &Explanation) -> Markup {
    html! { (causes(explanation)) (steps(explanation)) }
}

pub fn causes(explanation: &Explanation) -> Markup {
    html! {
        ol.chain { @for (index, link) in explanation.chain.iter().enumerate() {
            li { @if index > 0 { "because " } (link.says) }
        } }
        @if !explanation.unseen.is_empty() {
            p.muted { "Not checked: " (explanation.unseen.join("; ")) }
        }
    }
}

pub fn steps(explanation: &Explanation) -> Markup {
    html! {
        @for step in &explanation.steps {
            p.step {
                span { (prose(&step.text)) }
                @if let Some(loss) = &step.loses { (badge(Tone::Bad, "Data loss")) span { (loss) } }
                @if let Some(line) = &step.command { (command(line)) }
            }
        }
    }
}

impl<T> Data<T> {
    /// Says why the value is old or missing; empty if it is current.
    pub fn note(&self) -> Markup {
        html! {
            div {
                @match (self.stale, &self.error) {
                    (Some(age), _) => p.notice.warn {
                        "Not current: last updated " (format::ago(age)) "."
                    },
                    (None, Some(error)) => p.notice.unknown { "Not available: " (error.message) },
                    (None, None) => @if self.value.is_none() {
                        p.muted data-loading { "Loading…" }
                    },
                }
            }
        }
    }

    pub fn show(&self, render: impl FnOnce(&T) -> Markup) -> Markup {
        html! {
            (self.note())
            div.stale[self.stale.is_some()] {
                @if let Some(value) = &self.value { (render(value)) }
            }
        }
    }
}
