//! The central configuration.

use crate::actions::table::{CONFIG_RM, CONFIG_SET};
use crate::layout::Page;
use crate::view::View;
use crate::widgets::{card, matcher, search, table};
use maud::html;
use nacre_admin::config::{Dump, Ls, Settings};

pub async fn list(view: &View<'_>) -> Page {
    let (set, known) = tokio::join!(view.ask(Dump {}), view.ask(Ls {}));
    let matches = matcher(&view.query);
    let set = set.show(|set| {
        let all = match set {
            Settings::All(all) => all,
            Settings::One(one) => std::slice::from_ref(one),
        };
        let rows = all.iter().filter(|it| matches(&it.name)).map(|it| {
            let values = [("name", &*it.name), ("who", &it.section), ("value", &it.value)];
            html! {
                td { b { (it.name) } " for " (it.section) }
                td { (it.value) }
                td.n {
                    (view.button("Change", &CONFIG_SET, &values)) " "
                    (view.button("Reset", &CONFIG_RM, &values[..2]))
                }
            }
        });
        table("changed settings", &["Setting", "Value", ">Actions"], rows)
    });
    let known = known.show(|known| {
        let rows = known.0.iter().filter(|it| matches(&it.name) || matches(&it.desc)).map(|it| {
            let values = [("name", &*it.name), ("who", "global"), ("value", &it.default)];
            html! {
                td { b { (it.name) } }
                td { (it.default) }
                td.wrap { (it.desc) }
                td.n { (view.button("Set", &CONFIG_SET, &values)) }
            }
        });
        table("settings", &["Setting", "Default", "Meaning", ">Actions"], rows)
    });
    let body = html! {
        .toolbar { (search(&view.query, "Setting")) }
        (card("Changed", set))
        (card("All settings", known))
    };
    Page {
        section: "settings",
        title: "Settings".into(),
        command: "nacre config dump".into(),
        body,
        ..Page::default()
    }
}
