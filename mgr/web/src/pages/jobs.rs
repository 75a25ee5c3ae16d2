//! The overview's card of backups and mirrors.

use crate::actions::Needs;
use crate::actions::table::{JOB_PAUSE, JOB_START};
use crate::format::or_dash;
use crate::view::View;
use crate::widgets::{Tone, badge, card, table};
use maud::{Markup, html};
use nacre_admin::job::{Job, Ls, duration};

/// A cluster without jobs has no card. Read-only viewers see what `nacre status` shows them.
pub async fn all(view: &View<'_>) -> Markup {
    let Some(status) = view.status.fresh().filter(|status| !status.copies.is_empty()) else {
        return html! {};
    };
    let body = if view.may(Needs::MonWrite) {
        let headings = ["Job", "Every", "Age of copy", "State", "Detail", ">Actions"];
        let jobs = view.ask(Ls::default()).await;
        jobs.show(|jobs| table("jobs", &headings, jobs.iter().map(|job| row(view, job))))
    } else {
        html! { @for summary in &status.copies { p { (summary) } } }
    };
    card("Backups and mirrors", body)
}

fn row(view: &View<'_>, job: &Job) -> Markup {
    let id = job.rules.id.to_string();
    let tone = match job.is_healthy() {
        false => Tone::Bad,
        true if job.rules.paused || job.point_ms.is_none() => Tone::Unknown,
        true => Tone::Good,
    };
    html! {
        td { b { (id) } }
        td { (duration(job.rules.every_seconds)) }
        td { (or_dash(job.age_seconds().map(duration))) }
        td { (badge(tone, job.state())) }
        td.wrap { (job.problem.as_ref().or(job.progress.as_ref()).unwrap_or(&job.summary)) }
        td.n {
            (view.button("Start", &JOB_START, &[("job", &id)]))
            @if !job.rules.paused { " " (view.button("Pause", &JOB_PAUSE, &[("job", &id)])) }
        }
    }
}
