//! An action's form with its command line, and its result.

use crate::actions::{Action, Field, Input};
use crate::format;
use crate::layout::Page;
use crate::view::View;
use crate::widgets::{Tone, badge, command};
use http::StatusCode;
use maud::{Markup, html};

pub fn page(view: &View<'_>) -> Option<Page> {
    let action = Action::find(view.query.get("do"))?;
    Some(form(view, action, action.check_values(&view.query).err()))
}

pub fn form(view: &View<'_>, action: &Action, problem: Option<String>) -> Page {
    let body = html! {
        form.card.action method="post" action="action" autocomplete="off" {
            input type="hidden" name="do" value=(action.id);
            input type="hidden" name="token" value=(view.session.form_token);
            @for one in action.fields { (field(view, one)) }
            @if let Some(subject) = action.fields.first().filter(|_| action.is_destructive) {
                label { (subject.label) " again, to confirm" input name="confirm" required; }
            }
            #preview {
                h2 { "Equivalent command" }
                (command(&format::command(&action.draft(&view.query))))
                @if let Some(problem) = &problem { p.notice.bad role="alert" { (problem) } }
            }
            .buttons {
                button.primary.danger[action.is_destructive] { (action.title) }
                a.button href=(action.page) { "Cancel" }
            }
        }
    };
    Page {
        status: if problem.is_some() { StatusCode::BAD_REQUEST } else { StatusCode::OK },
        section: action.page,
        title: action.title.into(),
        summary: action.about.into(),
        body,
        is_static: true,
        ..Page::default()
    }
}

fn field(view: &View<'_>, field: &Field) -> Markup {
    // With its control characters spelled out, a name could be that of something else.
    let value =
        Some(view.query.get(field.name)).filter(|value| !value.contains(format::is_control));
    let is_optional = matches!(field.input, Input::Optional);
    let pools = matches!(field.input, Input::Pool).then_some("pools");
    let choices: Option<Vec<String>> = match field.input {
        Input::Choice(all) => Some(all.iter().map(ToString::to_string).collect()),
        Input::S3Pool => Some(super::buckets::pools(view))
            .filter(|all| !all.is_empty())
            .or(Some(vec![super::buckets::DEFAULT_POOL.into()])),
        _ => None,
    };
    html! {
        label {
            (field.label) @if is_optional { " (optional)" }
            @if let Some(all) = choices {
                select name=(field.name) required {
                    option value="" { "Choose…" }
                    @for choice in all { option selected[Some(&*choice) == value] { (choice) } }
                }
            } @else {
                input name=(field.name) value=[value] list=[pools] required[!is_optional]
                    spellcheck="false" autocapitalize="off";
            }
            @if !field.hint.is_empty() { small { (field.hint) } }
        }
        @if pools.is_some() {
            datalist #pools {
                @for name in super::pool_names(view, |_| true) { option value=(name) {} }
            }
        }
    }
}

pub fn result(view: &View<'_>) -> Page {
    let runs = view.session.runs.borrow();
    let Some(run) = runs.iter().find(|run| run.id == view.query.get("id")) else {
        return super::not_found("A session keeps only its last results. See the audit log.");
    };
    let (tone, state, output) = match run.result.get() {
        Some(Ok(output)) => (Tone::Good, "Done", output.as_str()),
        Some(Err(output)) => (Tone::Bad, "Failed", output.as_str()),
        None => (Tone::Unknown, "Running", "The command continues if you leave this page."),
    };
    let body = html! {
        .card.action {
            p #state role="status" { (badge(tone, state)) }
            (command(&format::command(&run.arguments)))
            pre hidden[output.is_empty()] { (output) }
            .buttons { a.button.primary href=(run.action.page) { "Continue" } }
        }
    };
    Page { section: run.action.page, title: run.action.title.into(), body, ..Page::default() }
}
