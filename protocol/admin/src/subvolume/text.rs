//! Subvolumes and snapshots as text for people.

use super::{Page, Snapshot, SnapshotPage, State, Subvolume, by_id};
use crate::Answer;
use crate::text::{Table, human_bytes, printable, utc};

impl Subvolume {
    /// Whether it has the temporary name under which `nacre restore` fills it.
    pub fn is_being_restored(&self) -> bool {
        self.name.strip_prefix(".restoring.").is_some_and(|id| u64::from_str_radix(id, 16).is_ok())
    }

    /// Its size with a unit, or `unlimited`.
    pub fn size_text(&self) -> String {
        if self.size == 0 { "unlimited".into() } else { human_bytes(self.size) }
    }

    fn state_text(&self) -> String {
        match (self.state, &self.mds) {
            (State::Active, Some(name)) => format!("open on mds.{name}"),
            (State::Active, None) if self.open => "waiting for a server".into(),
            (State::Active, None) => "idle".into(),
            (State::Trashed, _) => format!("kept until {} UTC", utc(self.expires_ms.unwrap_or(0))),
            (State::Purging, _) => "being purged".into(),
            (State::Retained, _) if self.snapshots > 0 => "only snapshots remain".into(),
            (State::Retained, _) => "needed by clones".into(),
        }
    }
}

impl Answer for Subvolume {
    fn text(&self) -> String {
        let mut lines = vec![
            ("subvolume", format!("{}/{}", self.filesystem, self.name)),
            ("id", by_id(self.id)),
            ("state", self.state_text()),
            ("size", self.size_text()),
            ("used", human_bytes(self.bytes_used)),
            ("files", self.files_used.to_string()),
            ("snapshots", self.snapshots.to_string()),
            ("created", format!("{} UTC", utc(self.created_ms))),
            ("data", format!("pool {}, namespace {}", self.data_pool, self.pool_namespace)),
        ];
        if let Some(origin) = &self.origin {
            let (name, id) = (&origin.subvolume, by_id(origin.subvolume_id));
            lines.push(("clone of", format!("snapshot {} of {name} ({id})", origin.snapshot)));
        }
        let labels = self.metadata.iter();
        lines.extend(labels.map(|(key, value)| ("metadata", format!("{key}={value}"))));
        let line = |(label, value): &(&str, String)| {
            format!("{:<11}{}\n", format!("{label}:"), printable(value, 1000))
        };
        lines.iter().map(line).collect()
    }
}

impl Answer for Page {
    fn text(&self) -> String {
        let mut table = Table::new(&["SUBVOLUME", "ID", "SIZE", "USED", "SNAPSHOTS", "STATE"]);
        for subvolume in &self.subvolumes {
            table.row([
                subvolume.name.clone(),
                by_id(subvolume.id),
                subvolume.size_text(),
                human_bytes(subvolume.bytes_used),
                subvolume.snapshots.to_string(),
                subvolume.state_text(),
            ]);
        }
        table.render()
    }
}

impl Answer for Snapshot {}

impl Answer for SnapshotPage {
    fn text(&self) -> String {
        let mut table = Table::new(&["SNAPSHOT", "CREATED (UTC)", "USED", "FILES", "TAKEN BY"]);
        for snapshot in &self.snapshots {
            table.row([
                printable(&snapshot.name, 1000),
                utc(snapshot.created_ms),
                human_bytes(snapshot.bytes_used),
                snapshot.files_used.to_string(),
                if snapshot.managed { "command" } else { "mkdir" }.into(),
            ]);
        }
        table.render()
    }
}
