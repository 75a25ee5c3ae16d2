//! The node daemon over plain files instead of a cluster, for tests of the devices themselves.
//!
//! `files keep SOCKET` is the keeper; `files serve FOLDER SOCKET` serves the files in
//! FOLDER/volumes as volumes, and listens for the command line at FOLDER/node.sock.

use bytes::Bytes;
use nacre_gateway::listener::UnixSocket;
use nacre_gateway::{
    BlockSizes, Errno, Export, ExportFuture, Extent, ExtentState, Failure, Segment,
};
use nacre_node::keeper::{Keeper, keep};
use nacre_node::{
    Attach, Call, Condition, Config, Content, Disk, Disks, Kind, Local, NewVolume, Node, Page,
    Refusal, Snapshot, Volume, Volumes, control,
};
use std::collections::BTreeMap;
use std::fs::{File, metadata};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;

fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match &arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["keep", socket] => {
            let Err(error) = keep(Path::new(socket), || println!("ready"));
            panic!("{error}");
        }
        ["serve", folder, socket] => serve(Path::new(folder), Path::new(socket)),
        _ => panic!("files keep SOCKET | files serve FOLDER SOCKET"),
    }
}

fn serve(folder: &Path, keeper: &Path) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let work = async {
        let (keeper, found) = Keeper::connect(keeper).unwrap();
        let driver = std::env::var("NACRE_DRIVER").ok().map(|name| name.parse().unwrap());
        let config = Config { folder: folder.join("run"), names: folder.join("names"), driver };
        let volumes = Files(folder.join("volumes"));
        let disks = Rc::new(Files(volumes.0.clone()));
        let node = Node::start(config, disks, keeper, found).unwrap();
        let devices = Arc::new(Local::new(node.clone()));
        let socket = UnixSocket::bind(&folder.join("node.sock")).await.unwrap();
        println!("ready");
        let mut end =
            tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate()).unwrap();
        tokio::select! {
            () = control::serve(socket, Arc::new(volumes), devices) => {}
            _ = end.recv() => node.stop().await,
        }
    };
    tokio::task::LocalSet::new().block_on(&runtime, work);
}

/// Volumes that are called what their files are called.
struct Files(PathBuf);

impl Disks for Files {
    fn open<'a>(
        &'a self,
        volume: &'a str,
        options: &'a Attach,
        _again: bool,
    ) -> ExportFuture<'a, Result<Rc<dyn Disk>, Refusal>> {
        Box::pin(async move {
            let path = self.0.join(volume);
            let file = File::options().read(true).write(!options.read_only).open(&path);
            let file = file.map_err(|error| Refusal::new(Kind::NotFound, error.to_string()))?;
            let name = format!("files/{volume}");
            Ok(Rc::new(OpenFile { file, name, read_only: options.read_only }) as Rc<dyn Disk>)
        })
    }
}

struct OpenFile {
    file: File,
    name: String,
    read_only: bool,
}

impl Disk for OpenFile {
    fn name(&self) -> String {
        self.name.clone()
    }

    fn export(&self) -> Rc<dyn Export> {
        Rc::new(OpenFile {
            file: self.file.try_clone().unwrap(),
            name: self.name.clone(),
            read_only: self.read_only,
        })
    }

    fn condition(&self) -> Condition {
        Condition::Good
    }

    fn resized(&self) -> ExportFuture<'static, ()> {
        Box::pin(std::future::pending())
    }

    fn close(self: Rc<Self>) -> ExportFuture<'static, ()> {
        Box::pin(std::future::ready(()))
    }
}

fn done<T: 'static>(result: std::io::Result<T>) -> ExportFuture<'static, Result<T, Failure>> {
    let result = result.map_err(|error| Failure::new(Errno::Io, error.to_string()));
    Box::pin(async move {
        // Requests overlap, as they do where the data is far away.
        tokio::time::sleep(std::time::Duration::from_millis(1)).await;
        result
    })
}

impl Export for OpenFile {
    fn size(&self) -> u64 {
        self.file.metadata().unwrap().len()
    }

    fn read_only(&self) -> bool {
        self.read_only
    }

    fn block_sizes(&self) -> BlockSizes {
        BlockSizes::default()
    }

    fn read(
        self: Rc<Self>,
        offset: u64,
        length: u32,
    ) -> ExportFuture<'static, Result<Vec<Segment>, Failure>> {
        let mut data = vec![0; length as usize];
        let read = self.file.read_exact_at(&mut data, offset);
        done(read.map(|()| vec![Segment::Data(data.into())]))
    }

    fn write(
        self: Rc<Self>,
        offset: u64,
        data: Bytes,
        _fua: bool,
    ) -> ExportFuture<'static, Result<(), Failure>> {
        done(self.file.write_all_at(&data, offset))
    }

    fn flush(self: Rc<Self>) -> ExportFuture<'static, Result<(), Failure>> {
        done(Ok(()))
    }

    fn trim(
        self: Rc<Self>,
        offset: u64,
        length: u64,
        _fua: bool,
    ) -> ExportFuture<'static, Result<(), Failure>> {
        self.write_zeroes(offset, length, false, false)
    }

    fn write_zeroes(
        self: Rc<Self>,
        offset: u64,
        length: u64,
        _no_hole: bool,
        _fua: bool,
    ) -> ExportFuture<'static, Result<(), Failure>> {
        let flags = rustix::fs::FallocateFlags::PUNCH_HOLE | rustix::fs::FallocateFlags::KEEP_SIZE;
        done(rustix::fs::fallocate(&self.file, flags, offset, length).map_err(Into::into))
    }

    fn block_status(
        self: Rc<Self>,
        _offset: u64,
        length: u64,
    ) -> ExportFuture<'static, Result<Vec<Extent>, Failure>> {
        done(Ok(vec![Extent { length, state: ExtentState::Data }]))
    }
}

fn not_here<T: Send + 'static>() -> Call<'static, T> {
    let refusal = Refusal::new(Kind::Unsupported, "files are made and removed by hand");
    Box::pin(std::future::ready(Err(refusal)))
}

/// Only what attaching asks.
impl Volumes for Files {
    fn find(&self, id: &str) -> Call<'_, Volume> {
        let found = metadata(self.0.join(id)).map(|file| Volume {
            id: id.into(),
            name: id.into(),
            bytes: file.len(),
            source: None,
            parameters: BTreeMap::new(),
            holder: None,
            node: None,
        });
        let found = found.map_err(|error| Refusal::new(Kind::NotFound, error.to_string()));
        Box::pin(std::future::ready(found))
    }

    fn create(&self, _: NewVolume) -> Call<'_, Volume> {
        not_here()
    }

    fn remove(&self, _: &str) -> Call<'_, ()> {
        not_here()
    }

    fn find_by_name(&self, _: &str) -> Call<'_, Option<Volume>> {
        not_here()
    }

    fn list(&self, _: Option<&str>, _: usize) -> Call<'_, Page<Volume>> {
        not_here()
    }

    fn grow(&self, _: &str, _: u64) -> Call<'_, Volume> {
        not_here()
    }

    fn modify(&self, _: &str, _: BTreeMap<String, String>) -> Call<'_, ()> {
        not_here()
    }

    fn capacity(&self, _: &BTreeMap<String, String>) -> Call<'_, u64> {
        not_here()
    }

    fn create_snapshot(&self, _: &str, _: &str) -> Call<'_, Snapshot> {
        not_here()
    }

    fn remove_snapshot(&self, _: &str) -> Call<'_, ()> {
        not_here()
    }

    fn find_snapshot(&self, _: &str) -> Call<'_, Snapshot> {
        not_here()
    }

    fn snapshots(&self, _: Option<&str>, _: Option<&str>, _: usize) -> Call<'_, Page<Snapshot>> {
        not_here()
    }

    fn content(&self, _: &str) -> Call<'_, Content> {
        not_here()
    }

    fn note_formatting(&self, _: &str, _: bool) -> Call<'_, ()> {
        Box::pin(async { Ok(()) })
    }
}
