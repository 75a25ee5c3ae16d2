//! Entities and their capabilities.

use crate::actions::table::{AUTH_CAPS, AUTH_REVOKE};
use crate::format::{count, time};
use crate::layout::Page;
use crate::view::View;
use crate::widgets::{PAGE_ROWS, card, command, matcher, paged, search, table, tabs};
use maud::{Markup, html};
use nacre_admin::auth::{Entity, Ls};
use nacre_types::EntityName;

fn is_client(entity: &Entity) -> bool {
    matches!(entity.entity.0, EntityName::Client(_))
}

fn row(view: &View<'_>, entity: &Entity) -> Markup {
    let name = entity.entity.to_string();
    let mut values = vec![("entity", name.as_str())];
    values.extend(entity.caps.iter().map(|(service, caps)| (service.as_str(), caps.as_str())));
    let is_own = entity.entity.0 == view.session.principal.credentials.entity;
    html! {
        td { b { (name) } @if is_own { " (you)" } }
        td.wrap { @for (service, caps) in &entity.caps { code { (service) "=" (caps) } " " } }
        td { (time(entity.created_ms)) }
        td.n { @if is_client(entity) && !is_own {
            (view.button("Change", &AUTH_CAPS, &values))
            " " (view.button("Revoke", &AUTH_REVOKE, &values[..1]))
        } }
    }
}

pub async fn list(view: &View<'_>) -> Page {
    let (listed, kind) = (view.ask_stored(Ls {}).await, view.query.get("kind"));
    let entities = listed.show(|listed| {
        let matches = matcher(&view.query);
        let found = listed.auth_dump.iter().filter(|one| is_client(one) != (kind == "daemons"));
        let found: Vec<_> = found.filter(|one| matches(&one.entity.to_string())).collect();
        let (shown, pager) = paged(&view.query, &found, PAGE_ROWS);
        let headings = ["Entity", "Capabilities", "Created (UTC)", ">Actions"];
        html! { (table("entities", &headings, shown.iter().map(|one| row(view, one)))) (pager) }
    });
    let body = html! {
        .toolbar {
            (tabs("kind", kind, [("", "Clients"), ("daemons", "Daemons")]))
            (search(&view.query, "Entity name"))
        }
        .card { (entities) }
        (card("Add a user", html! {
            p.step { "A private key is created where it is used. For a read-only viewer, run:" }
            (command("nacre auth get client.viewer --cap 'mon=allow r' -o viewer.nacre"))
        }))
    };
    let summary = listed.fresh().map(|listed| {
        let clients = listed.auth_dump.iter().filter(|one| is_client(one)).count();
        format!(
            "{} and {} have credentials.",
            count(clients, "client"),
            count(listed.auth_dump.len() - clients, "daemon")
        )
    });
    let (title, command) = ("Access".into(), "nacre auth ls".into());
    Page {
        section: "access",
        title,
        summary: summary.unwrap_or_default(),
        command,
        body,
        ..Page::default()
    }
}
