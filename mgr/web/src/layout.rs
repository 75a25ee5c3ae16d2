//! The frame around every page: navigation, health, and the warning that data is old.

use crate::server::Mode;
use crate::view::View;
use crate::widgets::{self, Tone, badge, command};
use http::StatusCode;
use maud::{DOCTYPE, Markup, html};

/// Path, title, and an icon as a path in a 16 by 16 box.
const SECTIONS: [(&str, &str, &str); 13] = [
    (".", "Overview", "M2 2h5v7H2zM9 2h5v3H9zM9 7h5v7H9zM2 11h5v3H2z"),
    ("hosts", "Hosts and disks", "M2 2.5h12v4.5H2zM2 9h12v4.5H2zM4.5 4.7h.5M4.5 11.2h.5"),
    ("pools", "Pools", "M3 4a5 2 0 0 0 10 0A5 2 0 0 0 3 4v8a5 2 0 0 0 10 0V4M3 8a5 2 0 0 0 10 0"),
    ("images", "Images", "M8 2l5.5 3v6L8 14l-5.5-3V5zM2.5 5 8 8l5.5-3M8 8v6"),
    ("filesystems", "File systems", "M2 3h4l2 2h6v8H2z"),
    ("buckets", "Buckets", "M2.5 4a5.5 2 0 0 0 11 0 5.5 2 0 0 0-11 0L4 13q4 2 8 0l1.5-9"),
    ("gateways", "Gateways", "M2 5h11l-3-3M14 11H3l3 3"),
    ("schedules", "Schedules", "M8 2a6 6 0 1 0 .1 0zM8 5v3l2 2"),
    ("pgs", "PGs", "M2 2h12v12H2zM2 6h12M2 10h12M6 2v12M10 2v12"),
    ("latency", "Latency", "M1.5 9h3l2-6 3 10 2-4h3"),
    ("access", "Access", "M3 7h10v7H3zM5 7V5a3 3 0 0 1 6 0v2"),
    ("settings", "Settings", "M2 5h12M2 11h12M6 3v4M10 9v4"),
    ("log", "Log", "M2 3h12M2 6.3h8M2 9.7h12M2 13h6"),
];

#[derive(Default)]
pub struct Page {
    pub status: StatusCode,
    /// The path of its entry in the navigation.
    pub section: &'static str,
    pub title: String,
    /// The state of its subject, in one sentence.
    pub summary: String,
    /// The command line that prints the same.
    pub command: String,
    pub buttons: Markup,
    pub body: Markup,
    /// It does not refresh itself.
    pub is_static: bool,
}

fn document(title: &str, is_live: bool, body: Markup) -> Markup {
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (title) " · Nacre" }
                link rel="icon" href="icon.svg";
                link rel="stylesheet" href="style.css";
                script src="script.js" defer {}
                @if is_live { noscript { meta http-equiv="refresh" content="30"; } }
            }
            body data-live[is_live] { (body) }
        }
    }
}

pub fn login(mode: Mode, heading: &str, has_openid: bool) -> Markup {
    let body = html! {
        main.login.card {
            img src="icon.svg" alt="Nacre" width="48" height="48";
            h1 { (heading) }
            @if has_openid { a.button.primary href="openid" { "Log in with single sign-on" } }
            @if matches!(mode, Mode::Password { .. }) {
                p { "The password is in the Secret whose name ends in dashboard-password." }
                form #login method="post" action="login" {
                    input type="password" name="password" aria-label="Password"
                        placeholder="Password" autocomplete="current-password" required autofocus;
                }
                button.primary form="login" { "Log in" }
            } @else {
                p {
                    "Run this where you have a credential file, and open the link that it prints."
                }
                (command(if mode == Mode::Local { "nacre dashboard --local" } else {
                    "nacre dashboard"
                }))
            }
            p.muted { "A session lasts 12 hours, or until its server restarts." }
        }
    };
    document("Log in", false, body)
}

pub fn page(view: &View<'_>, page: &Page) -> Markup {
    let body = html! {
        a.skip href="#main" { "Skip to content" }
        (sidebar(view, page))
        main #main tabindex="-1" {
            #offline role="alert" data-keep {}
            div {
                @if view.status.error.is_some() {
                    p.notice.bad {
                        b { "The monitors do not reply. " }
                        "This page shows the last known state. "
                        @if page.section != "." { a href="." { "See why" } }
                    }
                }
            }
            .heading {
                div { h1 { (page.title) } p.summary { (page.summary) } }
                .buttons {
                    @if !page.command.is_empty() { (command(&page.command)) } (page.buttons)
                }
            }
            (page.body)
        }
    };
    document(&page.title, !page.is_static, body)
}

fn sidebar(view: &View<'_>, page: &Page) -> Markup {
    let credentials = &view.session.principal.credentials;
    let (tone, health) = match view.status.fresh() {
        Some(status) => widgets::severity(status.health.status),
        None => (Tone::Unknown, "Unknown"),
    };
    html! {
        header.sidebar {
            .brand {
                img src="icon.svg" alt="" width="26" height="26";
                b { "Nacre" }
                // A page that does not refresh would go on showing it.
                @if !page.is_static { span #health role="status" { (badge(tone, health)) } }
            }
            nav aria-label="Sections" {
                @for (path, title, icon) in SECTIONS {
                    a href=(path) aria-current=[(path == page.section).then_some("page")] {
                        svg viewBox="0 0 16 16" aria-hidden="true" { path d=(icon) {} }
                        (title)
                    }
                }
            }
            form.account method="post" action="logout" {
                div {
                    b { (credentials.entity) }
                    small title=(credentials.fsid) {
                        "Cluster " (credentials.fsid.split('-').next().unwrap_or_default())
                    }
                }
                button { "Log out" }
            }
        }
    }
}
