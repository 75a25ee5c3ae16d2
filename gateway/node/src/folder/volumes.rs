//! Volumes and snapshots as sparse files.

use super::record::{Holds, SnapshotRecord, VolumeRecord, Wishes};
use super::{Folder, State, broken, copy, missing};
use crate::program::run;
use crate::{Call, Content, Kind, NewVolume, Page, Refusal, Snapshot, Source, Volume, Volumes};
use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

/// Sizes are multiples of this.
const UNIT_BYTES: u64 = 1 << 20;
/// Of a volume that nobody gave a size.
const USUAL_BYTES: u64 = 1 << 30;
/// ext4 has no larger files.
const BYTES_MAX: u64 = 16 << 40;
const NAME_BYTES_MAX: usize = 1024;
/// What volumes may be made with. The folder keeps it and does nothing with it.
const PARAMETERS: [&str; 2] = ["fstype", "pool"];
/// And what may be changed later.
const CHANGEABLE: [&str; 1] = ["deletion"];

impl State {
    fn volume(&self, id: &str) -> Result<&VolumeRecord, Refusal> {
        self.volumes.records.get(id).ok_or_else(|| missing("volume", id))
    }

    /// A volume as callers see it.
    fn shown(&self, id: &str, volume: &VolumeRecord) -> Result<Volume, Refusal> {
        let device = self.device(id, volume)?.filter(|device| !device.read_only);
        let holder = device.map(|device| match device.purpose.as_str() {
            "" => "this machine".to_owned(),
            purpose => format!("this machine, for {purpose}"),
        });
        Ok(volume.shown(id, holder))
    }

    /// What a volume holds now, with all that was written to its device.
    async fn holds(&mut self, id: &str) -> Result<Holds, Refusal> {
        let mut volume = self.volume(id)?.clone();
        if let Some(device) = self.device(id, &volume)? {
            run("sync", [&device.path]).await?.success()?;
        }
        if volume.holds == Holds::Nothing && has_data(&self.volumes.data(id))? {
            volume.holds = Holds::Data;
            self.volumes.put(id, volume.clone())?;
        }
        Ok(volume.holds)
    }

    /// Where a new volume's content comes from, how large that is, and what it holds.
    async fn source(&mut self, source: &Source) -> Result<(PathBuf, u64, Holds), Refusal> {
        match source {
            Source::Volume(id) => {
                let holds = self.holds(id).await?;
                Ok((self.volumes.data(id), self.volume(id)?.bytes, holds))
            }
            Source::Snapshot(id) => {
                let found = self.snapshots.records.get(id);
                let snapshot = found.ok_or_else(|| missing("snapshot", id))?;
                Ok((self.snapshots.data(id), snapshot.bytes, snapshot.holds))
            }
        }
    }
}

/// Whether any block of a sparse file was ever written.
fn has_data(file: &Path) -> Result<bool, Refusal> {
    let open = File::open(file).map_err(|error| broken(file, error))?;
    match rustix::fs::seek(&open, rustix::fs::SeekFrom::Data(0)) {
        Ok(_) => Ok(true),
        Err(rustix::io::Errno::NXIO) => Ok(false),
        Err(error) => Err(broken(file, error)),
    }
}

/// Makes a file this large, or makes one larger.
fn resize(file: &Path, bytes: u64) -> Result<(), Refusal> {
    let open = OpenOptions::new().write(true).create(true).truncate(false).open(file);
    open.and_then(|open| open.set_len(bytes)).map_err(|error| broken(file, error))
}

fn size(bytes_min: u64, bytes_max: Option<u64>) -> Result<u64, Refusal> {
    let bytes = bytes_min.checked_next_multiple_of(UNIT_BYTES).unwrap_or(u64::MAX);
    let limit = bytes_max.unwrap_or(BYTES_MAX).min(BYTES_MAX);
    if bytes > limit {
        let message = format!("a volume of {bytes} bytes would be beyond the limit of {limit}");
        return Err(Refusal::new(Kind::OutOfRange, message));
    }
    Ok(bytes)
}

fn check(wanted: &NewVolume) -> Result<(), Refusal> {
    let refuse = |message: String| Err(Refusal::new(Kind::Invalid, message));
    if wanted.name.is_empty() || wanted.name.len() > NAME_BYTES_MAX {
        return refuse(format!("a volume's name has 1 to {NAME_BYTES_MAX} bytes"));
    }
    if wanted.bytes_max.is_some_and(|bytes_max| bytes_max < wanted.bytes_min) {
        return refuse("the least size is larger than the largest".to_owned());
    }
    check_words(&wanted.parameters, &PARAMETERS)?;
    check_words(&wanted.changeable, &CHANGEABLE)
}

fn check_words(given: &BTreeMap<String, String>, known: &[&str]) -> Result<(), Refusal> {
    match given.keys().find(|name| !known.contains(&name.as_str())) {
        Some(name) => {
            let message = format!("there is no parameter '{name}': {}", known.join(", "));
            Err(Refusal::new(Kind::Invalid, message))
        }
        None => Ok(()),
    }
}

/// How a volume that is there differs from what is asked for now. One that was grown since it was
/// made is still the same; so is one whose size happens to suit.
fn difference(volume: &VolumeRecord, wishes: &Wishes) -> Option<String> {
    let there = &volume.wishes;
    let suits = volume.bytes >= wishes.bytes_min
        && wishes.bytes_max.is_none_or(|bytes_max| volume.bytes <= bytes_max);
    let same = (there.bytes_min, there.bytes_max) == (wishes.bytes_min, wishes.bytes_max);
    if !suits && !same {
        let (least, most) = (wishes.bytes_min, wishes.bytes_max);
        let most = most.map(|most| format!(" and at most {most}")).unwrap_or_default();
        return Some(format!("it has {} bytes, not at least {least}{most}", volume.bytes));
    }
    if (&there.snapshot, &there.volume) != (&wishes.snapshot, &wishes.volume) {
        return Some("it was made from another source".to_owned());
    }
    let keys = there.parameters.keys().chain(wishes.parameters.keys());
    let mut values = keys.map(|key| (key, there.parameters.get(key), wishes.parameters.get(key)));
    let (key, has, wanted) = values.find(|(_, has, wanted)| has != wanted)?;
    let said =
        |value: Option<&String>| value.map_or("unset".to_owned(), |value| format!("'{value}'"));
    Some(format!("its '{key}' is {}, not {}", said(has), said(wanted)))
}

impl Folder {
    async fn create_now(&self, wanted: NewVolume) -> Result<Volume, Refusal> {
        check(&wanted)?;
        let NewVolume { name, bytes_min, bytes_max, source, parameters, changeable } = wanted;
        let (snapshot, volume) = match source.clone() {
            Some(Source::Snapshot(id)) => (Some(id), None),
            Some(Source::Volume(id)) => (None, Some(id)),
            None => (None, None),
        };
        let wishes = Wishes { bytes_min, bytes_max, snapshot, volume, parameters };
        let mut state = self.state().await;
        if let Some((id, there)) =
            state.volumes.records.iter().find(|(_, there)| there.name == name)
        {
            return match difference(there, &wishes) {
                None => state.shown(id, there),
                Some(difference) => Err(Refusal::new(
                    Kind::Exists,
                    format!("there is a volume '{name}' already, and {difference}"),
                )),
            };
        }
        let source = match &source {
            Some(source) => Some(state.source(source).await?),
            None => None,
        };
        let bytes = match (&source, bytes_min) {
            (Some((_, bytes, _)), _) => size(bytes_min.max(*bytes), bytes_max)?,
            (None, 0) => size(USUAL_BYTES.min(bytes_max.unwrap_or(USUAL_BYTES)), bytes_max)?,
            (None, _) => size(bytes_min, bytes_max)?,
        };
        let id = self.number()?;
        let data = state.volumes.data(&id);
        let mut holds = Holds::Nothing;
        if let Some((from, _, held)) = source {
            copy(&from, &data).await?;
            holds = held;
        }
        resize(&data, bytes)?;
        let volume = VolumeRecord { name, bytes, wishes, changeable, holds, attached: None };
        Ok(state.volumes.put(&id, volume)?.shown(&id, None))
    }

    async fn remove_now(&self, id: &str) -> Result<(), Refusal> {
        let mut state = self.state().await;
        let Some(volume) = state.volumes.records.get(id) else { return Ok(()) };
        if let Some(device) = state.device(id, volume)? {
            let (name, purpose) = (&volume.name, &device.purpose);
            let message = format!("volume '{name}' is attached to this machine, for '{purpose}'");
            return Err(Refusal::new(Kind::InUse, message));
        }
        state.volumes.remove(id)
    }

    async fn grow_volume(&self, id: &str, bytes: u64) -> Result<Volume, Refusal> {
        let mut state = self.state().await;
        let mut volume = state.volume(id)?.clone();
        let bytes = size(bytes, None)?;
        if bytes > volume.bytes {
            resize(&state.volumes.data(id), bytes)?;
            volume.bytes = bytes;
            state.volumes.put(id, volume.clone())?;
        }
        state.shown(id, &volume)
    }

    async fn snapshot_now(&self, volume: &str, name: &str) -> Result<Snapshot, Refusal> {
        let mut state = self.state().await;
        let mut there = state.snapshots.records.iter().filter(|(_, there)| there.name == name);
        if let Some((id, there)) = there.next() {
            if there.volume == volume {
                return Ok(there.shown(id));
            }
            let message = format!("there is a snapshot '{name}' already, of another volume");
            return Err(Refusal::new(Kind::Exists, message));
        }
        drop(there);
        if name.is_empty() || name.len() > NAME_BYTES_MAX {
            let message = format!("a snapshot's name has 1 to {NAME_BYTES_MAX} bytes");
            return Err(Refusal::new(Kind::Invalid, message));
        }
        let holds = state.holds(volume).await?;
        let bytes = state.volume(volume)?.bytes;
        let id = self.number()?;
        copy(&state.volumes.data(volume), &state.snapshots.data(&id)).await?;
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let created_ms = now.as_millis() as u64;
        let (name, volume) = (name.to_owned(), volume.to_owned());
        let snapshot = SnapshotRecord { name, volume, bytes, created_ms, holds };
        Ok(state.snapshots.put(&id, snapshot)?.shown(&id))
    }

    async fn format_noted(&self, id: &str, done: bool) -> Result<(), Refusal> {
        let mut state = self.state().await;
        let holds = state.holds(id).await?;
        let mut volume = state.volume(id)?.clone();
        volume.holds = match (holds, done) {
            (Holds::Data, false) => {
                let message = format!("volume '{}' holds data: it is not formatted", volume.name);
                return Err(Refusal::new(Kind::Exists, message));
            }
            (Holds::Unfinished, true) => Holds::Data,
            (holds, true) => holds,
            (_, false) => Holds::Unfinished,
        };
        state.volumes.put(id, volume).map(drop)
    }
}

impl Volumes for Folder {
    fn create(&self, wanted: NewVolume) -> Call<'_, Volume> {
        Box::pin(self.create_now(wanted))
    }

    fn remove(&self, id: &str) -> Call<'_, ()> {
        let id = id.to_owned();
        Box::pin(async move { self.remove_now(&id).await })
    }

    fn find(&self, id: &str) -> Call<'_, Volume> {
        let id = id.to_owned();
        Box::pin(async move {
            let state = self.state().await;
            state.shown(&id, state.volume(&id)?)
        })
    }

    fn find_by_name(&self, name: &str) -> Call<'_, Option<Volume>> {
        let name = name.to_owned();
        Box::pin(async move {
            let state = self.state().await;
            let found = state.volumes.records.iter().find(|(_, volume)| volume.name == name);
            found.map(|(id, volume)| state.shown(id, volume)).transpose()
        })
    }

    fn list(&self, after: Option<&str>, entries_max: usize) -> Call<'_, Page<Volume>> {
        let after = after.map(str::to_owned);
        Box::pin(async move {
            let state = self.state().await;
            check_token(after.as_deref())?;
            let shown = |id: &str, volume: &VolumeRecord| Some(state.shown(id, volume));
            let page = state.volumes.page(after.as_deref(), entries_max, shown);
            let entries = page.entries.into_iter().collect::<Result<_, _>>()?;
            Ok(Page { entries, next: page.next })
        })
    }

    fn grow(&self, id: &str, bytes: u64) -> Call<'_, Volume> {
        let id = id.to_owned();
        Box::pin(async move { self.grow_volume(&id, bytes).await })
    }

    fn modify(&self, id: &str, values: BTreeMap<String, String>) -> Call<'_, ()> {
        let id = id.to_owned();
        Box::pin(async move {
            let mut state = self.state().await;
            let mut volume = state.volume(&id)?.clone();
            check_words(&values, &CHANGEABLE)?;
            volume.changeable.extend(values);
            state.volumes.put(&id, volume).map(drop)
        })
    }

    fn capacity(&self, parameters: &BTreeMap<String, String>) -> Call<'_, u64> {
        let checked = check_words(parameters, &PARAMETERS);
        Box::pin(async move {
            let _state = self.state().await;
            checked?;
            let found =
                rustix::fs::statvfs(&self.path).map_err(|error| broken(&self.path, error))?;
            Ok(found.f_bavail * found.f_frsize)
        })
    }

    fn create_snapshot(&self, volume: &str, name: &str) -> Call<'_, Snapshot> {
        let (volume, name) = (volume.to_owned(), name.to_owned());
        Box::pin(async move { self.snapshot_now(&volume, &name).await })
    }

    fn remove_snapshot(&self, id: &str) -> Call<'_, ()> {
        let id = id.to_owned();
        Box::pin(async move { self.state().await.snapshots.remove(&id) })
    }

    fn find_snapshot(&self, id: &str) -> Call<'_, Snapshot> {
        let id = id.to_owned();
        Box::pin(async move {
            let state = self.state().await;
            let found = state.snapshots.records.get(&id);
            found.map(|snapshot| snapshot.shown(&id)).ok_or_else(|| missing("snapshot", &id))
        })
    }

    fn snapshots(
        &self,
        volume: Option<&str>,
        after: Option<&str>,
        entries_max: usize,
    ) -> Call<'_, Page<Snapshot>> {
        let (volume, after) = (volume.map(str::to_owned), after.map(str::to_owned));
        Box::pin(async move {
            let state = self.state().await;
            check_token(after.as_deref())?;
            let wanted = |snapshot: &SnapshotRecord| {
                volume.as_ref().is_none_or(|volume| *volume == snapshot.volume)
            };
            let shown =
                |id: &str, snapshot: &SnapshotRecord| wanted(snapshot).then(|| snapshot.shown(id));
            Ok(state.snapshots.page(after.as_deref(), entries_max, shown))
        })
    }

    fn content(&self, id: &str) -> Call<'_, Content> {
        let id = id.to_owned();
        Box::pin(async move { Ok(self.state().await.holds(&id).await?.into()) })
    }

    fn note_formatting(&self, id: &str, done: bool) -> Call<'_, ()> {
        let id = id.to_owned();
        Box::pin(async move { self.format_noted(&id, done).await })
    }
}

/// A page's `next` is the number of its last entry.
fn check_token(after: Option<&str>) -> Result<(), Refusal> {
    match after {
        Some(after) if after.parse::<u64>().is_err() => {
            let message = format!("'{after}' is no place in the list: begin anew");
            Err(Refusal::new(Kind::Invalid, message))
        }
        _ => Ok(()),
    }
}
