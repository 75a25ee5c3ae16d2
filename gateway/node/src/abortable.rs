//! A volume whose pending requests can be failed, for a forced detach.
//!
//! An aborted request fails towards the kernel at once, but keeps running until the volume is
//! closed. The volume therefore still knows of every write that may reach the cluster, and does not
//! release its lease before that write has ended.

use crate::{Condition, Disk};
use bytes::Bytes;
use nacre_gateway::{Errno, Export, ExportFuture, Extent, Failure, Segment};
use std::rc::Rc;
use tokio::sync::watch;
use tokio::task::spawn_local;

pub(crate) const ABORTED: &str = "the device was detached by force";

type Reply<T> = ExportFuture<'static, Result<T, Failure>>;

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Open,
    Aborted,
    Closed,
}

pub(crate) struct Abortable {
    disk: Rc<dyn Disk>,
    export: Rc<AbortableExport>,
}

struct AbortableExport {
    inner: Rc<dyn Export>,
    state: watch::Sender<State>,
}

impl Abortable {
    pub(crate) fn new(disk: Rc<dyn Disk>) -> Rc<Abortable> {
        let state = watch::Sender::new(State::Open);
        let export = Rc::new(AbortableExport { inner: disk.export(), state });
        Rc::new(Abortable { disk, export })
    }

    /// Fails all pending and future requests with `EIO`.
    pub(crate) fn abort(&self) {
        self.export.state.send_replace(State::Aborted);
    }
}

impl Disk for Abortable {
    fn name(&self) -> String {
        self.disk.name()
    }

    fn snapshot_id(&self) -> Option<u64> {
        self.disk.snapshot_id()
    }

    fn export(&self) -> Rc<dyn Export> {
        self.export.clone()
    }

    fn condition(&self) -> Condition {
        match *self.export.state.borrow() {
            State::Aborted => Condition::Lost { reason: ABORTED.into() },
            State::Open | State::Closed => self.disk.condition(),
        }
    }

    fn resized(&self) -> ExportFuture<'static, ()> {
        self.disk.resized()
    }

    fn close(self: Rc<Self>) -> ExportFuture<'static, ()> {
        Box::pin(async move {
            self.disk.clone().close().await;
            self.export.state.send_replace(State::Closed);
        })
    }
}

impl AbortableExport {
    fn run<T: 'static>(&self, start: impl FnOnce(Rc<dyn Export>) -> Reply<T>) -> Reply<T> {
        let aborted = || Err(Failure::new(Errno::Io, ABORTED));
        let mut state = self.state.subscribe();
        if *state.borrow() != State::Open {
            return Box::pin(std::future::ready(aborted()));
        }
        let mut request = start(self.inner.clone());
        Box::pin(async move {
            tokio::select! {
                biased;
                reply = &mut request => return reply,
                // An error means that the volume is gone: the request then ends by itself.
                Ok(_) = state.wait_for(|state| *state != State::Open) => {}
            }
            spawn_local(async move {
                tokio::select! {
                    _ = request => {}
                    _ = state.wait_for(|state| *state == State::Closed) => {}
                }
            });
            aborted()
        })
    }
}

impl Export for AbortableExport {
    fn size(&self) -> u64 {
        self.inner.size()
    }

    fn read_only(&self) -> bool {
        self.inner.read_only()
    }

    fn read(self: Rc<Self>, offset: u64, length: u32) -> Reply<Vec<Segment>> {
        self.run(|inner| inner.read(offset, length))
    }

    fn write(self: Rc<Self>, offset: u64, data: Bytes, fua: bool) -> Reply<()> {
        self.run(|inner| inner.write(offset, data, fua))
    }

    fn flush(self: Rc<Self>) -> Reply<()> {
        self.run(Export::flush)
    }

    fn trim(self: Rc<Self>, offset: u64, length: u64, fua: bool) -> Reply<()> {
        self.run(|inner| inner.trim(offset, length, fua))
    }

    fn write_zeroes(
        self: Rc<Self>,
        offset: u64,
        length: u64,
        no_hole: bool,
        fua: bool,
    ) -> Reply<()> {
        self.run(|inner| inner.write_zeroes(offset, length, no_hole, fua))
    }

    fn block_status(self: Rc<Self>, offset: u64, length: u64) -> Reply<Vec<Extent>> {
        self.run(|inner| inner.block_status(offset, length))
    }
}
