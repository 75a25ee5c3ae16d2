//! Images as the connections of an NBD gateway see them.
//!
//! Connections read through one opening, which owns nothing. Each client that writes gets an
//! opening of its own, shared by those of its connections that have written. Two clients of one
//! gateway therefore compete for an image as they would on two, and a reader keeps no lock.

use crate::bitmaps::{self, Bitmaps};
use crate::fencing::Client;
use crate::served_image::{ServedImage, failure};
use bytes::Bytes;
use nacre_client::image::Ownership;
use nacre_gateway::{Ending, Export, ExportFuture, Extent, Failure, Segment};
use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::{Rc, Weak};

/// The connections of one reactor.
pub struct Connections {
    ownership: Ownership,
    /// By image and client.
    writers: RefCell<HashMap<String, Weak<ServedImage>>>,
}

impl Connections {
    pub fn new(ownership: Ownership) -> Rc<Connections> {
        Rc::new(Connections { ownership, writers: RefCell::default() })
    }

    /// The export for one connection of `client`, to an image that is open for reading.
    pub fn connect(self: &Rc<Self>, reader: Rc<ServedImage>, client: Client) -> Rc<dyn Export> {
        let (image, has_written) = (RefCell::new(reader), Cell::new(false));
        let bitmaps = Bitmaps::default();
        Rc::new(Connection { all: self.clone(), client, image, has_written, bitmaps })
    }

    fn writer(&self, reader: &Rc<ServedImage>, client: &Client) -> Rc<ServedImage> {
        let who = (client.key(), &client.subject);
        let key = format!("{} {} {who:?}", reader.spec(), reader.image().id());
        let mut writers = self.writers.borrow_mut();
        writers.retain(|_, writer| writer.strong_count() > 0);
        if let Some(writer) = writers.get(&key).and_then(Weak::upgrade)
            && writer.is_over().is_none()
        {
            return writer;
        }
        let writer = reader.writer(self.ownership, client.clone());
        writers.insert(key, Rc::downgrade(&writer));
        writer
    }
}

struct Connection {
    all: Rc<Connections>,
    client: Client,
    /// The reader, until the first write replaces it. A fence then ends all use of the image, so
    /// that this connection cannot hold up a rollback or a removal.
    image: RefCell<Rc<ServedImage>>,
    has_written: Cell<bool>,
    bitmaps: Bitmaps,
}

impl Connection {
    fn current(&self) -> Rc<ServedImage> {
        self.image.borrow().for_reading()
    }

    fn writer(&self) -> Rc<ServedImage> {
        if !self.has_written.replace(true) {
            self.image.replace_with(|reader| self.all.writer(reader, &self.client));
        }
        self.image.borrow().clone()
    }
}

impl Export for Connection {
    fn size(&self) -> u64 {
        self.current().size()
    }

    fn read_only(&self) -> bool {
        self.image.borrow().spec().snapshot.is_some()
    }

    fn description(&self) -> String {
        self.image.borrow().description()
    }

    fn read(
        self: Rc<Self>,
        offset: u64,
        length: u32,
    ) -> ExportFuture<'static, Result<Vec<Segment>, Failure>> {
        self.current().read(offset, length)
    }

    fn write(
        self: Rc<Self>,
        offset: u64,
        data: Bytes,
        fua: bool,
    ) -> ExportFuture<'static, Result<(), Failure>> {
        self.writer().write(offset, data, fua)
    }

    /// Completed writes are durable, whichever connection sent them.
    fn flush(self: Rc<Self>) -> ExportFuture<'static, Result<(), Failure>> {
        self.current().flush()
    }

    fn trim(
        self: Rc<Self>,
        offset: u64,
        length: u64,
        fua: bool,
    ) -> ExportFuture<'static, Result<(), Failure>> {
        self.writer().trim(offset, length, fua)
    }

    fn write_zeroes(
        self: Rc<Self>,
        offset: u64,
        length: u64,
        no_hole: bool,
        fua: bool,
    ) -> ExportFuture<'static, Result<(), Failure>> {
        self.writer().write_zeroes(offset, length, no_hole, fua)
    }

    fn block_status(
        self: Rc<Self>,
        offset: u64,
        length: u64,
    ) -> ExportFuture<'static, Result<Vec<Extent>, Failure>> {
        self.current().block_status(offset, length)
    }

    fn bitmaps(&self) -> Vec<String> {
        bitmaps::names(&self.current().image())
    }

    fn changes(
        self: Rc<Self>,
        bitmap: String,
        offset: u64,
        _length: u64,
    ) -> ExportFuture<'static, Result<Vec<Extent>, Failure>> {
        let image = self.current().image();
        Box::pin(async move { self.bitmaps.extents(&image, bitmap, offset).await.map_err(failure) })
    }

    fn connection_ended(&self, ending: Ending) {
        if self.has_written.get() {
            self.writer().set_may_return(self.client.may_return_after(ending));
        }
    }
}
