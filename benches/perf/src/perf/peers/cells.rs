//! The workloads, each with the peer that it is compared with and the ratio that Nacre aims for.

use super::files::Operation;
use super::objects::{Request, Size};
use super::systems::System;
use crate::perf::side::Load;

/// The target of every cell against Ceph in secure mode.
pub const SECURE_TARGET: f64 = 1.2;

#[derive(Clone, Copy)]
pub enum Workload {
    Block(Load),
    /// The same after so long a run that background work has to keep up.
    Sustained(Load),
    /// An OSD fails and is marked out. Each MiB of the image counts as one operation.
    Rebuild,
    Objects(Request, Size),
    Files(Operation),
    /// Nacre is mounted with `--write-behind`. The peers keep their defaults.
    WriteBehind(Operation),
}

pub struct Cell {
    pub name: &'static str,
    pub title: &'static str,
    pub workload: Workload,
    /// The fastest of these is the reference.
    pub peers: &'static [System],
    pub target: f64,
    /// Added to every packet while it is measured.
    pub delay_us: u32,
}

impl Cell {
    pub fn service(&self) -> &'static str {
        match self.workload {
            Workload::Block(_) | Workload::Sustained(_) | Workload::Rebuild => "block",
            Workload::Objects(..) => "s3",
            Workload::Files(_) | Workload::WriteBehind(_) => "files",
        }
    }
}

const CEPH: &[System] = &[System::Ceph];
const CEPH_CODED: &[System] = &[System::CephCoded4k, System::CephCoded64k];
const MINIO: &[System] = &[System::MinioNodes];
const SEAWEED: &[System] = &[System::Seaweed];
const BEST: &[System] =
    &[System::Ceph, System::Minio, System::MinioNodes, System::Garage, System::Seaweed];

/// In the order of a run. Random reads precede the sequential one, which fills the OSDs' caches.
#[rustfmt::skip]
pub static CELLS: [Cell; 20] = {
    use {Operation::*, Request::*, Size::*, Workload::*};
    [
        cell("block-read-4k-q1", "Block, 4 KiB read, depth 1", block("randread", 4, 1), CEPH, 2.0),
        cell("block-read-4k-q32", "Block, 4 KiB read, depth 32", block("randread", 4, 32), CEPH, 3.5),
        cell("block-read-1m", "Block, 1 MiB read", block("read", 1024, 16), CEPH, 1.2),
        cell("block-write-1m", "Block, 1 MiB write", block("write", 1024, 16), CEPH, 1.1),
        cell("block-write-4k-q1", "Block, 4 KiB write, depth 1", block("randwrite", 4, 1), CEPH, 2.6),
        cell("block-write-4k-q32", "Block, 4 KiB write, depth 32", block("randwrite", 4, 32), CEPH, 5.0),
        cell("files-untar", "Files, untar", Files(Untar), CEPH, 2.5),
        cell("files-untar-write-behind", "Files, untar, --write-behind", WriteBehind(Untar), CEPH, 4.5),
        cell("files-stat", "Files, repeated stat", Files(Stat), SEAWEED, 1.2),
        cell("files-git-status", "Files, repeated git status", Files(GitStatus), SEAWEED, 1.2),
        cell("files-append", "Files, append and fsync", Files(Append), CEPH, 1.5),
        cell("files-create", "Files, create", Files(Create), CEPH, 3.0),
        cell("files-create-write-behind", "Files, create, --write-behind", WriteBehind(Create), CEPH, 4.0),
        cell("s3-put-4k", "S3, 4 KiB PUT", Objects(Put, Small), BEST, 3.5),
        cell("s3-get-4k", "S3, 4 KiB GET", Objects(Get, Small), BEST, 3.0),
        cell("s3-put-1m", "S3, 1 MiB PUT", Objects(Put, Medium), BEST, 1.3),
        cell("s3-get-1m-cold", "S3, 1 MiB GET, cold", Objects(ColdGet, Medium), BEST, 1.3),
        cell("s3-get-1m-repeated", "S3, 1 MiB GET, repeated", Objects(Get, Medium), BEST, 1.3),
        cell("s3-put-256m", "S3, 256 MiB PUT", Objects(Put, Large), MINIO, 1.1),
        cell("s3-get-256m", "S3, 256 MiB GET, cold", Objects(ColdGet, Large), MINIO, 1.1),
    ]
};

/// Those of `--path local`.
#[rustfmt::skip]
pub static LOCAL_CELLS: [Cell; 2] = [
    cell("local-read-4k-q1", "Local, 4 KiB read, depth 1", block("randread", 4, 1), CEPH, 3.0),
    cell("local-read-1m", "Local, 1 MiB read", block("read", 1024, 16), CEPH, 2.5),
];

/// Those of `--path delayed`. Round trips decide them, so the aim is to need no more than the peer.
#[rustfmt::skip]
pub static DELAYED_CELLS: [Cell; 11] = {
    use {Operation::*, Request::*, Size::*, Workload::*};
    const fn delayed(delay_us: u32, name: &'static str, title: &'static str, workload: Workload) -> Cell {
        Cell { delay_us, ..cell(name, title, workload, CEPH, 1.0) }
    }
    [
        delayed(200, "near-block-read-4k", "0.2 ms, 4 KiB read, depth 1", block("randread", 4, 1)),
        delayed(2000, "far-block-read-4k", "2 ms, 4 KiB read, depth 1", block("randread", 4, 1)),
        delayed(200, "near-block-write-4k", "0.2 ms, 4 KiB write, depth 1", block("randwrite", 4, 1)),
        delayed(2000, "far-block-write-4k", "2 ms, 4 KiB write, depth 1", block("randwrite", 4, 1)),
        delayed(200, "near-block-write-1m", "0.2 ms, 1 MiB write", block("write", 1024, 16)),
        delayed(2000, "far-block-write-1m", "2 ms, 1 MiB write", block("write", 1024, 16)),
        delayed(200, "near-files-untar", "0.2 ms, untar", Files(Untar)),
        delayed(200, "near-files-create", "0.2 ms, create", Files(Create)),
        delayed(2000, "far-files-create", "2 ms, create", Files(Create)),
        delayed(200, "near-s3-put-4k", "0.2 ms, S3 4 KiB PUT", Objects(Put, Small)),
        delayed(2000, "far-s3-put-4k", "2 ms, S3 4 KiB PUT", Objects(Put, Small)),
    ]
};

/// Those of `--pools coded`.
#[rustfmt::skip]
pub static CODED_CELLS: [Cell; 10] = {
    use {Request::*, Size::*, Workload::*};
    let overwrites = Sustained(Load { rw: "randwrite", block: 4096, depth: 32 });
    [
        cell("coded-block-read-4k", "Coded, 4 KiB read, depth 32", block("randread", 4, 32), CEPH_CODED, 2.0),
        cell("coded-block-read-1m", "Coded, 1 MiB read", block("read", 1024, 16), CEPH_CODED, 1.2),
        cell("coded-block-write-1m", "Coded, 1 MiB write", block("write", 1024, 16), CEPH_CODED, 1.2),
        cell("coded-rebuild", "Coded, rebuild", Rebuild, CEPH_CODED, 2.0),
        cell("coded-block-write-4k-burst", "Coded, 4 KiB write, burst", block("randwrite", 4, 32), CEPH_CODED, 4.0),
        cell("coded-block-write-4k-sustained", "Coded, 4 KiB write, sustained", overwrites, CEPH_CODED, 2.5),
        cell("coded-s3-put-1m", "Coded S3, 1 MiB PUT", Objects(Put, Medium), MINIO, 1.1),
        cell("coded-s3-get-1m", "Coded S3, 1 MiB GET, cold", Objects(ColdGet, Medium), MINIO, 1.1),
        cell("coded-s3-put-256m", "Coded S3, 256 MiB PUT", Objects(Put, Large), MINIO, 1.1),
        cell("coded-s3-get-256m", "Coded S3, 256 MiB GET, cold", Objects(ColdGet, Large), MINIO, 1.1),
    ]
};

pub fn all() -> impl Iterator<Item = &'static Cell> {
    CELLS.iter().chain(&LOCAL_CELLS).chain(&DELAYED_CELLS).chain(&CODED_CELLS)
}

const fn block(rw: &'static str, kib: u64, depth: u32) -> Workload {
    Workload::Block(Load { rw, block: kib << 10, depth })
}

const fn cell(
    name: &'static str,
    title: &'static str,
    workload: Workload,
    peers: &'static [System],
    target: f64,
) -> Cell {
    Cell { name, title, workload, peers, target, delay_us: 0 }
}
