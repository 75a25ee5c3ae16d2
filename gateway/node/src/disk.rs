//! The data of a volume, as its device needs it.

use crate::{Attach, Condition, Refusal};
use nacre_gateway::{Export, ExportFuture};
use std::rc::Rc;

/// Opens the data of volumes, on the thread that serves them.
pub trait Disks {
    /// Opens a volume; for writing it becomes this machine's before this returns. A former process
    /// of this machine that died with it is shut out at once, another machine that has it is
    /// `InUse`. What such a former owner still had under way never takes effect after this.
    ///
    /// With `again`, the kernel still has data of this volume from a former process: if anybody
    /// else has written since, what is opened is lost and fails every request.
    fn open<'a>(
        &'a self,
        volume: &'a str,
        options: &'a Attach,
        again: bool,
    ) -> ExportFuture<'a, Result<Rc<dyn Disk>, Refusal>>;
}

/// An open volume.
pub trait Disk {
    /// What people call it, `POOL/IMAGE`: also its path below `/dev/nacre`.
    fn name(&self) -> String;

    /// Tells a snapshot from a later one of the same name.
    fn snapshot_id(&self) -> Option<u64> {
        None
    }

    fn export(&self) -> Rc<dyn Export>;

    fn condition(&self) -> Condition;

    /// Completes when somebody has changed the volume's size after this call.
    fn resized(&self) -> ExportFuture<'static, ()>;

    /// Gives the volume back. Ends within seconds, also where the cluster does not answer.
    fn close(self: Rc<Self>) -> ExportFuture<'static, ()>;
}
