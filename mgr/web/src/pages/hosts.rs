//! The map of hosts and disks, the monitors, and the page of one OSD. Problems come first.

use crate::actions::table::{FLAG_SET, FLAG_UNSET, HOST_ADD, OSD_IN, OSD_OUT, OSD_REWEIGHT};
use crate::cache::Data;
use crate::format::{bytes, count, micros, number, or_dash};
use crate::layout::Page;
use crate::query::link;
use crate::view::View;
use crate::widgets::{self, PAGE_ROWS, Tone, badge, bar, card, empty, paged, table, usage};
use maud::{Markup, html};
use nacre_admin::osd::{Df, Fullness, OsdSpace};
use nacre_explain::Question;
use nacre_maps::OsdInfo;
use nacre_types::OsdId;
use std::collections::BTreeMap;

/// Hosts are drawn until they have this many disks, on the overview and on their own page.
const OVERVIEW_DISKS: usize = 48;
const MAP_DISKS: usize = 160;

struct Disk<'a> {
    id: OsdId,
    info: &'a OsdInfo,
    /// Absent without a current report.
    space: Option<&'a OsdSpace>,
    tone: Tone,
    state: &'static str,
}

impl Disk<'_> {
    /// As `nacre osd df` has it: without the journal, once the OSD has reported.
    fn size(&self) -> u64 {
        self.space.map_or(self.info.capacity_bytes, |space| space.kb.saturating_mul(1024))
    }
}

async fn disks<'a>(view: &'a View<'_>, df: &'a Data<Fullness>) -> Vec<Disk<'a>> {
    let silent = super::findings::unresponsive(view).await;
    // A finding names only its first OSDs.
    let is_unknown =
        view.status.fresh().is_none() || (silent.len() as u64) < view.unresponsive_count();
    let Some(map) = &view.osdmap else { return Vec::new() };
    let spaces: BTreeMap<_, _> =
        df.fresh().into_iter().flat_map(|df| &df.nodes).map(|one| (one.id, one)).collect();
    let disk = |(id, info): (OsdId, &'a OsdInfo)| {
        let space = spaces
            .get(&id.0)
            .copied()
            .filter(|space| info.up && (space.kb_used > 0 || space.pgs > 0));
        let permille =
            space.map_or(0.0, |one| one.utilization.max(one.index_utilization) * 10.0) as u32;
        let (tone, state) = match (info.up, info.is_in()) {
            (false, true) => (Tone::Bad, "down"),
            (false, false) => (Tone::Bad, "down, out"),
            _ if silent.contains(&id) => (Tone::Bad, "not responding"),
            _ if is_unknown => (Tone::Unknown, "unknown"),
            (true, false) => (Tone::Warn, "out"),
            _ if permille >= map.ratios().full_permille => (Tone::Bad, "full"),
            _ if permille >= map.ratios().nearfull_permille => (Tone::Warn, "nearly full"),
            _ => (Tone::Good, "up"),
        };
        Disk { id, info, space, tone, state }
    };
    let mut disks: Vec<Disk<'a>> = map.osds().map(disk).collect();
    disks.sort_by_key(|disk| (disk.tone, disk.id));
    disks
}

fn by_host<'a>(disks: &'a [Disk<'a>]) -> Vec<(&'a str, Vec<&'a Disk<'a>>)> {
    let mut hosts: BTreeMap<&str, Vec<&Disk<'_>>> = BTreeMap::new();
    disks.iter().for_each(|disk| hosts.entry(&disk.info.host).or_default().push(disk));
    let mut hosts: Vec<_> = hosts.into_iter().collect();
    hosts.sort_by_key(|(_, disks)| disks[0].tone);
    hosts
}

fn host_map(disks: &[Disk<'_>], disks_max: usize) -> Markup {
    let (hosts, mut drawn) = (by_host(disks), 0);
    let has_room = |(_, disks): &&(&str, Vec<&Disk<'_>>)| {
        drawn += disks.len();
        drawn - disks.len() < disks_max
    };
    let shown: Vec<_> = hosts.iter().take_while(has_room).collect();
    html! {
        @if hosts.is_empty() { (empty("No OSDs to show.")) }
        .hosts { @for (name, disks) in &shown {
            .host {
                h3 {
                    @if name.is_empty() { "Never started" } @else { (name) }
                    small {
                        (bytes(disks.iter().map(|disk| disk.size()).fold(0,
                            u64::saturating_add)))
                    }
                }
                .disks { @for disk in disks.iter().take(disks_max) {
                    a.disk.(disk.tone.class()) href={ "osd?id=" (disk.id.0) } {
                        b { (disk.id) } " "
                        @match disk.space.filter(|_| disk.tone == Tone::Good) {
                            Some(space) => { (format!("{:.0}% used", space.utilization)) },
                            None => { (disk.state) },
                        }
                        (bar(disk.space.map_or(0.0, |space| space.utilization / 100.0), ""))
                    }
                } }
            }
        } }
        @if shown.len() < hosts.len() {
            p.muted {
                (shown.len())
                " of "
                (hosts.len()) " hosts, those with problems first. " a href="hosts" { "Search all" }
            }
        }
    }
}

/// The map for the overview.
pub async fn worst(view: &View<'_>) -> Markup {
    host_map(&disks(view, &view.ask(Df {}).await).await, OVERVIEW_DISKS)
}

fn in_or_out(view: &View<'_>, disk: &Disk<'_>) -> Markup {
    let (label, action) =
        if disk.info.is_in() { ("Mark out", &OSD_OUT) } else { ("Mark in", &OSD_IN) };
    view.button(label, action, &[("osd", &disk.id.to_string())])
}

pub async fn list(view: &View<'_>) -> Page {
    let df = view.ask(Df {}).await;
    let mut disks = disks(view, &df).await;
    let all = format!("{} on {}", count(disks.len(), "OSD"), count(by_host(&disks).len(), "host"));
    let summary = match disks.first() {
        _ if view.status.fresh().is_none() => "The state of the OSDs is unknown.".into(),
        Some(worst) if worst.tone != Tone::Good => {
            format!("{all}. {} is {}.", worst.id, worst.state)
        }
        Some(_) => format!("{all}, all up and in."),
        None => "There are no OSDs.".into(),
    };
    let matches = widgets::matcher(&view.query);
    disks.retain(|Disk { id, info, state, .. }| {
        matches(&format!("{id} {} {state} {}", info.host, info.device_class))
    });
    let (shown, pager) = paged(&view.query, &disks, PAGE_ROWS);
    let row = |disk: &Disk<'_>| {
        let latencies =
            view.latencies.fresh().and_then(|all| all.osds.iter().find(|one| one.id == disk.id.0));
        html! {
            td { a href={ "osd?id=" (disk.id.0) } { (disk.id) } }
            td { (badge(disk.tone, disk.state)) }
            td { (disk.info.host) }
            td { (disk.space.map_or(&disk.info.device_class, |space| &space.device_class)) }
            td.n { (bytes(disk.size())) }
            td { (disk.space.map_or_else(|| usage(0, 0), |space| usage(space.kb_used, space.kb))) }
            td.n { (or_dash(disk.space.map(|space| space.pgs))) }
            td.n { (or_dash(latencies.and_then(|one| one.commit_latency_us).map(micros))) }
            td.n { (in_or_out(view, disk)) }
        }
    };
    let headings =
        ["OSD", "State", "Host", "Class", ">Size", "Used", ">PGs", ">Commit latency", ">Actions"];
    let body = html! {
        .toolbar { (widgets::search(&view.query, "Host, OSD or state")) }
        (card("Map", host_map(&disks, MAP_DISKS)))
        (card("OSDs", html! { (table("OSDs", &headings, shown.iter().map(row))) (pager) }))
        (card("Monitors", monitors(view)))
    };
    let buttons = html! {
        @for flag in view.osdmap.iter().flat_map(|map| map.flags().iter()) {
            (view.button(&format!("Clear {}", flag.as_str()), &FLAG_UNSET,
                &[("flag", flag.as_str())]))
        }
        (view.button("Set flag", &FLAG_SET, &[]))
        (view.button("Add host", &HOST_ADD, &[]))
    };
    let (title, command) = ("Hosts and disks".into(), "nacre osd df".into());
    Page { section: "hosts", title, summary, command, buttons, body, ..Page::default() }
}

fn monitors(view: &View<'_>) -> Markup {
    let row = |(name, address): (String, String)| {
        let (tone, state) = match view.status.fresh() {
            Some(status) if status.quorum_leader_name.as_ref() == Some(&name) => {
                (Tone::Good, "leader")
            }
            Some(status) if status.quorum_names.contains(&name) => (Tone::Good, "in quorum"),
            Some(_) => (Tone::Bad, "out of quorum"),
            None => (Tone::Unknown, "unknown"),
        };
        html! { td { "mon." (name) } td { (badge(tone, state)) } td { (address) } }
    };
    let monitors = view.client.cluster().monitors().into_iter();
    table("monitors", &["Monitor", "State", "Address"], monitors.map(row))
}

pub async fn osd(view: &View<'_>) -> Option<Page> {
    let id: OsdId = view.query.get("id").parse().ok()?;
    let df = view.ask(Df {}).await;
    let disk = disks(view, &df).await.into_iter().find(|disk| disk.id == id)?;
    let reported = |text: fn(&OsdSpace) -> String| or_dash(disk.space.map(text));
    let facts = widgets::facts(&[
        ("Host", disk.info.host.clone()),
        ("Address", disk.info.address.clone()),
        ("Version", disk.info.version.clone()),
        ("Class", reported(|space| space.device_class.clone())),
        ("Size", bytes(disk.size())),
        ("Used", reported(|space| bytes(space.kb_used * 1024))),
        ("Objects", reported(|space| number(space.objects))),
        ("PGs", reported(|space| space.pgs.to_string())),
        ("CRUSH weight", reported(|space| format!("{:.3}", space.crush_weight))),
        ("Override weight", reported(|space| format!("{:.2}", space.reweight))),
    ]);
    let diagnosis = view.explain(Question::Osd(id)).await.show(widgets::explanation);
    let name = id.to_string();
    let buttons = html! {
        a.button href=(link("pgs", &[("osd", &name)])) { "Its PGs" }
        (view.button("Reweight", &OSD_REWEIGHT, &[("osd", &name)]))
        (in_or_out(view, &disk))
    };
    Some(Page {
        section: "hosts",
        summary: format!("State: {}.", disk.state),
        command: format!("nacre explain osd {name}"),
        title: name,
        buttons,
        body: html! { (card("Details", facts)) (card("Diagnosis", diagnosis)) },
        ..Page::default()
    })
}
