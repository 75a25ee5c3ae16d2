//! The data of volumes, for the devices of this machine.

use super::volumes::{Catalogue, VolumeId, refusal};
use crate::fencing::{self, Client};
use crate::opening::to_read;
use crate::served_image::{ServedImage, Writers};
use nacre_client::image::Ownership;
use nacre_client::{ErrorCode, OpenOptions};
use nacre_gateway::{Export, ExportFuture};
use nacre_node::{Attach, Condition, Disk, Disks, Kind, Refusal};
use std::rc::Rc;
use std::time::Duration;

/// How long another owner is waited for: one that ends in order is gone in a moment.
const OWNER_WAIT: Duration = Duration::from_secs(3);

pub struct ImageDisks {
    pub images: Rc<Catalogue>,
    pub writers: Rc<Writers>,
}

impl ImageDisks {
    async fn open_volume(
        &self,
        volume: &str,
        options: &Attach,
        again: bool,
    ) -> Result<Rc<dyn Disk>, Refusal> {
        let spec = self.images.image(volume).await?;
        let read_only = options.read_only || spec.snapshot.is_some();
        let pool = self.images.cluster.image_pool(&spec.pool).await.map_err(refusal)?;
        let reading = OpenOptions { snapshot: spec.snapshot.clone(), ..to_read("node serve") };
        // Once it is open, a device waits for the cluster to heal, as a disk behind a bad cable
        // would.
        let pool = pool.with_timeout(None);
        let image = pool.open_image(&spec.image, reading).await.map_err(refusal)?;
        // The id was resolved to a name, and a rename may have come in between.
        let id = volume.split('@').next().and_then(|id| id.parse::<VolumeId>().ok());
        if id.is_some_and(|id| !id.names(&image.info())) {
            let _ = image.close().await;
            let text = format!("{spec} was renamed while it was being opened: try again");
            return Err(Refusal::new(Kind::Unavailable, text));
        }
        let ownership = match (read_only, options.shared) {
            (true, _) => None,
            (false, true) => Some(Ownership::Shared),
            (false, false) => Some(Ownership::Alone),
        };
        // A shared device takes no lock before its first write, so the lock cannot show whether it
        // was taken over.
        let client = Client::of_node(&self.writers.machine);
        let client = (ownership == Some(Ownership::Shared)).then_some(client);
        let writers = self.writers.clone();
        let served = ServedImage::for_client(spec, image, ownership, writers, client.clone());
        let allowed = match &client {
            Some(client) if again => fencing::check(&pool, served.spec(), client).await,
            // A new device has nothing cached.
            Some(client) => fencing::forget(&pool, served.spec(), client).await,
            None if ownership.is_some() => served.own(OWNER_WAIT, again).await,
            None => Ok(()),
        };
        if let Err(error) = allowed {
            if !again || error.code != ErrorCode::Fenced {
                served.give_back().await;
                return Err(refusal(error));
            }
            served.lose(error.message);
        }
        Ok(Rc::new(ImageDisk(served)))
    }
}

impl Disks for ImageDisks {
    fn open<'a>(
        &'a self,
        volume: &'a str,
        options: &'a Attach,
        again: bool,
    ) -> ExportFuture<'a, Result<Rc<dyn Disk>, Refusal>> {
        Box::pin(self.open_volume(volume, options, again))
    }
}

struct ImageDisk(Rc<ServedImage>);

impl Disk for ImageDisk {
    fn name(&self) -> String {
        self.0.spec().to_string()
    }

    fn snapshot_id(&self) -> Option<u64> {
        self.0.snapshot_id()
    }

    fn export(&self) -> Rc<dyn Export> {
        self.0.clone()
    }

    fn condition(&self) -> Condition {
        self.0.is_over().map_or(Condition::Good, |reason| Condition::Lost { reason })
    }

    fn resized(&self) -> ExportFuture<'static, ()> {
        Box::pin(self.0.resized())
    }

    fn close(self: Rc<Self>) -> ExportFuture<'static, ()> {
        Box::pin(async move { self.0.give_back().await })
    }
}
