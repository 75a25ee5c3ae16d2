//! Volumes as images of the cluster, for the node daemon and its doors.
//!
//! A volume is an image that is called what its caller called it; the pool's directory is the only
//! record of it, and changes in one step. A snapshot is an image, too: a clone, so that it costs
//! nothing and depends on nobody. What was asked for is in the image's metadata, so that a request
//! that comes again is told from another one of the same name.
//!
//! A shared volume is a subvolume instead. Its id, or the parameter `fsName`, selects that kind.

mod blocks;
mod catalogue;
mod encryption;
mod groups;
mod id;
mod limits;
mod making;
mod mirrors;
mod notes;
mod removal;
mod shared;
mod snapshots;

pub use catalogue::{CHANGEABLE, Catalogue, PARAMETERS};
pub use id::VolumeId;
pub(crate) use notes::clear_formatting;
pub use shared::SHARED_PARAMETERS;

use nacre_client::{ErrorCode, OpError};
use nacre_node::{
    BlockPages, Call, Content, Copies, Groups, Kind, Local, MirrorChange, MirrorStatus, NewVolume,
    Page, Refusal, ShareMount, Snapshot, Volume, Volumes, is_shared,
};
use std::collections::BTreeMap;
use std::rc::Rc;

/// What an error of the client means to whoever asked for a volume.
pub fn refusal(error: OpError) -> Refusal {
    let kind = match error.code {
        ErrorCode::NotFound => Kind::NotFound,
        ErrorCode::AlreadyExists => Kind::Exists,
        ErrorCode::Busy | ErrorCode::NotEmpty | ErrorCode::Fenced => Kind::InUse,
        ErrorCode::InvalidArgument => Kind::Invalid,
        ErrorCode::OutOfRange | ErrorCode::TooLarge => Kind::OutOfRange,
        ErrorCode::NoSpace | ErrorCode::QuotaExceeded => Kind::Full,
        ErrorCode::NotSupported => Kind::Unsupported,
        ErrorCode::TimedOut | ErrorCode::TryAgain | ErrorCode::NoQuorum => Kind::Unavailable,
        _ => Kind::Internal,
    };
    Refusal::new(kind, error.message)
}

/// The catalogue, from any thread.
pub struct ClusterVolumes(pub Local<Catalogue>);

// These calls are off the data path. `#[inline]` leaves their code to the unoptimized caller.
impl Volumes for ClusterVolumes {
    #[inline]
    fn copies(&self) -> Option<&dyn Copies> {
        Some(self)
    }

    #[inline]
    fn groups(&self) -> Option<&dyn Groups> {
        Some(self)
    }

    #[inline]
    fn create(&self, wanted: NewVolume) -> Call<'_, Volume> {
        self.0.call(async move |images: Rc<Catalogue>| images.create_either(wanted).await)
    }

    #[inline]
    fn remove(&self, id: &str) -> Call<'_, ()> {
        let id = id.to_owned();
        self.0.call(async move |images: Rc<Catalogue>| images.remove_either(&id).await)
    }

    #[inline]
    fn find(&self, id: &str) -> Call<'_, Volume> {
        let id = id.to_owned();
        self.0.call(async move |images: Rc<Catalogue>| match is_shared(&id) {
            true => images.shared().find(&id).await,
            false => images.find(&id).await,
        })
    }

    #[inline]
    fn find_by_name(&self, name: &str) -> Call<'_, Option<Volume>> {
        let name = name.to_owned();
        self.0.call(async move |images: Rc<Catalogue>| images.find_either(&name).await)
    }

    #[inline]
    fn locate_share(&self, id: &str) -> Call<'_, ShareMount> {
        let id = id.to_owned();
        self.0.call(async move |images: Rc<Catalogue>| images.shared().locate_share(&id).await)
    }

    #[inline]
    fn list(&self, after: Option<&str>, entries_max: usize) -> Call<'_, Page<Volume>> {
        let after = after.map(str::to_owned);
        self.0.call(async move |images: Rc<Catalogue>| {
            images.all_volumes(after.as_deref(), entries_max).await
        })
    }

    #[inline]
    fn grow(&self, id: &str, bytes: u64) -> Call<'_, Volume> {
        let id = id.to_owned();
        self.0.call(async move |images: Rc<Catalogue>| match is_shared(&id) {
            true => images.shared().grow(&id, bytes).await,
            false => images.grow(&id, bytes).await,
        })
    }

    #[inline]
    fn modify(&self, id: &str, values: BTreeMap<String, String>) -> Call<'_, ()> {
        let id = id.to_owned();
        self.0.call(async move |images: Rc<Catalogue>| images.modify_either(&id, values).await)
    }

    #[inline]
    fn has_deletion_policy(&self, id: &str) -> Call<'_, bool> {
        let id: String = id.to_owned();
        self.0.call(async move |images: Rc<Catalogue>| match is_shared(&id) {
            true => images.shared().has_deletion_policy(&id).await,
            false => images.has_deletion_policy(&id).await,
        })
    }

    #[inline]
    fn capacity(&self, parameters: &BTreeMap<String, String>) -> Call<'_, u64> {
        let parameters = parameters.clone();
        self.0.call(async move |images: Rc<Catalogue>| {
            match parameters.contains_key(NewVolume::FS_NAME) {
                true => images.shared().capacity(&parameters).await,
                false => images.capacity(&parameters).await,
            }
        })
    }

    #[inline]
    fn create_snapshot(&self, volume: &str, name: &str) -> Call<'_, Snapshot> {
        let (volume, name) = (volume.to_owned(), name.to_owned());
        self.0.call(async move |images: Rc<Catalogue>| match is_shared(&volume) {
            true => images.shared().create_snapshot(&volume, &name).await,
            false => images.create_snapshot(&volume, &name).await,
        })
    }

    #[inline]
    fn remove_snapshot(&self, id: &str) -> Call<'_, ()> {
        let id = id.to_owned();
        self.0.call(async move |images: Rc<Catalogue>| match is_shared(&id) {
            true => images.shared().remove_snapshot(&id).await,
            false => images.remove_snapshot(&id).await,
        })
    }

    #[inline]
    fn find_snapshot(&self, id: &str) -> Call<'_, Snapshot> {
        let id = id.to_owned();
        self.0.call(async move |images: Rc<Catalogue>| match is_shared(&id) {
            true => images.shared().find_snapshot(&id).await,
            false => images.find_snapshot(&id).await,
        })
    }

    #[inline]
    fn snapshots(
        &self,
        volume: Option<&str>,
        after: Option<&str>,
        entries_max: usize,
    ) -> Call<'_, Page<Snapshot>> {
        let (volume, after) = (volume.map(str::to_owned), after.map(str::to_owned));
        self.0.call(async move |images: Rc<Catalogue>| {
            images.all_snapshots(volume.as_deref(), after.as_deref(), entries_max).await
        })
    }

    #[inline]
    fn note_encrypted(&self, id: &str, header_bytes: u64) -> Call<'_, ()> {
        let id = id.to_owned();
        self.0
            .call(async move |images: Rc<Catalogue>| images.note_encrypted(&id, header_bytes).await)
    }

    #[inline]
    fn content(&self, id: &str) -> Call<'_, Content> {
        let id = id.to_owned();
        self.0.call(async move |images: Rc<Catalogue>| images.content(&id).await)
    }

    #[inline]
    fn note_formatting(&self, id: &str, done: bool) -> Call<'_, ()> {
        let id = id.to_owned();
        self.0.call(async move |images: Rc<Catalogue>| images.note_formatting(&id, done).await)
    }
}

impl Groups for ClusterVolumes {
    #[inline]
    fn create_group(&self, id: String, volumes: Vec<String>) -> Call<'_, Vec<Snapshot>> {
        self.0.call(async move |images: Rc<Catalogue>| images.create_group(&id, &volumes).await)
    }

    #[inline]
    fn find_group(&self, id: String) -> Call<'_, Vec<Snapshot>> {
        self.0.call(async move |images: Rc<Catalogue>| images.find_group(&id).await)
    }

    #[inline]
    fn remove_group(&self, id: String) -> Call<'_, ()> {
        self.0.call(async move |images: Rc<Catalogue>| images.remove_group(&id).await)
    }
}

impl Copies for ClusterVolumes {
    #[inline]
    fn blocks(&self, id: String, base: Option<String>, start: u64) -> Call<'_, (u64, BlockPages)> {
        self.0.call(async move |images: Rc<Catalogue>| {
            images.blocks(&id, base.as_deref(), start).await
        })
    }

    #[inline]
    fn mirror(&self, id: String, change: MirrorChange) -> Call<'_, ()> {
        self.0.call(async move |images: Rc<Catalogue>| images.mirror(&id, change).await)
    }

    #[inline]
    fn mirror_status(&self, id: String) -> Call<'_, MirrorStatus> {
        self.0.call(async move |images: Rc<Catalogue>| images.mirror_status(&id).await)
    }
}
