//! Placement groups: counts by state, lists, and the diagnosis of one.

use crate::actions::table::{PG_REPAIR, PG_SCRUB};
use crate::format::{bytes, number, time};
use crate::layout::Page;
use crate::query::link;
use crate::view::View;
use crate::widgets::{PAGE_ROWS, Tone, badge, bar, card, empty, explanation, paged, table};
use maud::{Markup, html};
use nacre_admin::full_status::FullOverview;
use nacre_admin::pg::{self, Ls};
use nacre_explain::Question;
use nacre_types::{OsdId, PgId};

/// More PGs are listed only on request, because a long list keeps the leader busy.
const UNFILTERED_MAX: u64 = 1024;

pub fn tone(state: &str) -> Tone {
    let has = |word: &str| state.split('+').any(|one| one == word);
    if has("unknown") {
        Tone::Unknown
    } else if !has("active") || has("stale") || has("inconsistent") || state.contains("unfound") {
        Tone::Bad
    } else if has("clean") {
        Tone::Good
    } else {
        Tone::Warn
    }
}

fn states(status: &FullOverview) -> Markup {
    let mut states: Vec<_> = status.pgmap.pgs_by_state.iter().collect();
    states.sort_by_key(|state| tone(&state.state_name));
    let rows = states.into_iter().map(|state| {
        let (name, share) = (&state.state_name, state.count as f64 / status.pgmap.num_pgs as f64);
        html! {
            td { a href=(link("pgs", &[("state", name)])) { (badge(tone(name), name)) } }
            td.n { (number(state.count)) }
            td.wide { (bar(share, tone(name).class())) }
        }
    });
    table("PG states", &["State", ">PGs", "Share"], rows)
}

fn rows(view: &View<'_>, listed: &pg::Page) -> Markup {
    let mut pgs: Vec<_> = listed.pg_stats.iter().collect();
    pgs.sort_by_cached_key(|pg| tone(&pg.state));
    let (shown, pager) = paged(&view.query, &pgs, PAGE_ROWS);
    let rows = shown.iter().map(|pg| {
        html! {
            td { a href={ "pg?id=" (pg.pgid) } { (pg.pgid) } }
            td { (badge(tone(&pg.state), &pg.state)) }
            td { (nacre_admin::text::list(&pg.acting)) }
            td.n { (number(pg.stat_sum.num_objects)) }
            td.n { (bytes(pg.stat_sum.num_bytes)) }
            td { (time(pg.last_deep_scrub_ms)) }
            td.wrap { (pg.waiting_for) }
        }
    });
    let headings =
        ["PG", "State", "Acting set", ">Objects", ">Size", "Deep scrub (UTC)", "Waiting for"];
    html! {
        (table("PGs", &headings, rows))
        (pager)
        @if listed.next_after.is_some() {
            p.muted { "There are more: " code { "nacre pg ls" } " lists all." }
        }
    }
}

pub async fn list(view: &View<'_>) -> Page {
    let [pool, osd, mut state] = ["pool", "osd", "state"].map(|name| view.query.get(name));
    let pgs = view.status.fresh().map(|status| &status.pgmap);
    let unclean = pgs.iter().flat_map(|pgs| &pgs.pgs_by_state);
    let unclean: Vec<_> = unclean.filter(|one| tone(&one.state_name) != Tone::Good).collect();
    let needs_filter =
        [pool, osd, state] == [""; 3] && pgs.is_none_or(|pgs| pgs.num_pgs > UNFILTERED_MAX);
    let few = unclean.iter().filter(|one| needs_filter && one.count <= UNFILTERED_MAX);
    if let Some(worst) = few.min_by_key(|one| tone(&one.state_name)) {
        state = &worst.state_name;
    }
    let question = Ls {
        pool: (!pool.is_empty()).then(|| pool.into()),
        osd: osd.parse::<OsdId>().ok().map(Into::into),
        states: state.split_terminator('+').map(String::from).collect(),
        after: None,
    };
    let listed = if question.osd.is_none() && !osd.is_empty() {
        empty("That is not the name of an OSD.")
    } else if needs_filter && state.is_empty() {
        empty("Choose a state, a pool or an OSD to list its PGs.")
    } else {
        view.ask(question).await.show(|listed| rows(view, listed))
    };
    let summary = pgs.map(|pgs| match unclean.iter().map(|one| one.count).sum() {
        0 if view.unresponsive_count() > 0 => {
            "Some OSDs do not respond, so these states may be outdated.".into()
        }
        0 => format!("All {} PGs are active and clean.", number(pgs.num_pgs)),
        unclean => format!("{} of {} PGs need attention.", number(unclean), number(pgs.num_pgs)),
    });
    Page {
        section: "pgs",
        title: "Placement groups".into(),
        summary: summary.unwrap_or_default(),
        command: "nacre pg ls".into(),
        body: html! {
            (card("States", view.status.show(states)))
            (card(&format!("PGs {pool} {osd} {state}"), listed))
        },
        ..Page::default()
    }
}

pub async fn one(view: &View<'_>) -> Option<Page> {
    let pg: PgId = view.query.get("id").parse().ok()?;
    let name = pg.to_string();
    let buttons = html! {
        (view.button("Deep-scrub", &PG_SCRUB, &[("pg", &name)]))
        (view.button("Repair", &PG_REPAIR, &[("pg", &name)]))
    };
    Some(Page {
        section: "pgs",
        title: format!("PG {pg}"),
        command: format!("nacre explain pg {pg}"),
        buttons,
        body: card("Diagnosis", view.explain(Question::Pg(pg)).await.show(explanation)),
        ..Page::default()
    })
}
