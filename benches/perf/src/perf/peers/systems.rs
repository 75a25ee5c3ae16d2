//! The systems that are compared, and a running cluster of one. `benches/peers/` starts them.

use super::cells::{Cell, Workload};
use super::files::Operation;
use super::objects::Bucket;
use super::options::Options;
use super::run_in;
use super::usage::Daemons;
use crate::perf::floor;
use crate::perf::side::{Load, Sample, rbd_fio, run_fio, run_image_bench};
use anyhow::{Context as _, ensure};
use nacre_tests::node::Process;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

/// At scale 1.
const START_TIMEOUT_SECONDS: u32 = 240;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum System {
    Nacre,
    Baseline,
    Ceph,
    CephSecure,
    Minio,
    MinioNodes,
    Garage,
    Seaweed,
    CephCoded4k,
    CephCoded64k,
    /// Nacre through its own command, instead of fio and the libraries beside its binary.
    ImageBench,
    LibrbdCached,
    CephCached,
    /// The least program that does the same job. Only its CPU time means anything.
    Floor,
}

impl System {
    pub const PEERS: [System; 7] = [
        Self::Ceph,
        Self::CephSecure,
        Self::Minio,
        Self::MinioNodes,
        Self::Garage,
        Self::Seaweed,
        Self::Floor,
    ];

    pub const ON_REQUEST: [System; 3] = [Self::ImageBench, Self::LibrbdCached, Self::CephCached];
    pub const CODED_PEERS: [System; 3] = [Self::CephCoded4k, Self::CephCoded64k, Self::MinioNodes];

    pub fn all() -> impl Iterator<Item = System> {
        [Self::Nacre, Self::Baseline]
            .into_iter()
            .chain(Self::PEERS)
            .chain([Self::CephCoded4k, Self::CephCoded64k])
            .chain(Self::ON_REQUEST)
    }

    /// On the command line and in `results.json`.
    pub fn name(self) -> &'static str {
        self.labels().0
    }

    pub fn title(self) -> &'static str {
        self.labels().1
    }

    fn labels(self) -> (&'static str, &'static str) {
        match self {
            Self::Nacre => ("nacre", "Nacre"),
            Self::Baseline => ("baseline", "Baseline"),
            Self::Ceph => ("ceph", "Ceph"),
            Self::CephSecure => ("ceph-secure", "Ceph (secure)"),
            Self::Minio => ("minio", "MinIO (1 process)"),
            Self::MinioNodes => ("minio-4", "MinIO (4 nodes)"),
            Self::Garage => ("garage", "Garage"),
            Self::Seaweed => ("seaweedfs", "SeaweedFS"),
            Self::CephCoded4k => ("ceph-4k", "Ceph EC (4 KiB)"),
            Self::CephCoded64k => ("ceph-64k", "Ceph EC (64 KiB)"),
            Self::ImageBench => ("image-bench", "Nacre (its bench)"),
            Self::LibrbdCached => ("librbd-cached", "Nacre (cached)"),
            Self::CephCached => ("ceph-cached", "Ceph (cached)"),
            Self::Floor => ("floor", "Floor"),
        }
    }

    pub fn serves(self, service: &str) -> bool {
        match self {
            Self::Nacre | Self::Baseline | Self::Ceph | Self::CephSecure | Self::Floor => true,
            Self::Minio | Self::MinioNodes | Self::Garage => service == "s3",
            Self::Seaweed => service != "block",
            Self::CephCoded4k | Self::CephCoded64k => service == "block",
            Self::ImageBench | Self::LibrbdCached | Self::CephCached => service == "block",
        }
    }

    /// The floor's mount can only create and write files.
    pub fn runs(self, cell: &Cell) -> bool {
        match (self, cell.workload) {
            (Self::Floor, Workload::Files(Operation::Stat | Operation::GitStatus)) => false,
            (Self::Floor, Workload::WriteBehind(_)) => false,
            _ => self.serves(cell.service()),
        }
    }

    fn nacre_program(self, options: &Options) -> Option<&Path> {
        match self {
            Self::Nacre | Self::ImageBench | Self::LibrbdCached => options.nacre.as_deref(),
            Self::Baseline => options.baseline.as_deref(),
            _ => None,
        }
    }

    fn start_command(self, options: &Options) -> Command {
        let (script, args) = match self {
            Self::Nacre | Self::ImageBench | Self::LibrbdCached => {
                ("nacre", options.settings.iter().map(String::as_str).collect())
            }
            Self::Baseline => ("nacre", vec![]),
            Self::Ceph | Self::CephCached => ("ceph", vec!["crc"]),
            Self::CephSecure => ("ceph", vec!["secure"]),
            Self::CephCoded4k => ("ceph", vec!["secure", "4K"]),
            Self::CephCoded64k => ("ceph", vec!["secure", "64K"]),
            Self::Minio => ("minio", vec!["1"]),
            Self::MinioNodes => ("minio", vec!["4"]),
            Self::Garage => ("garage", vec![]),
            Self::Seaweed => ("seaweedfs", vec![]),
            Self::Floor => ("floor", vec![]),
        };
        let mut command = Command::new("timeout");
        command.arg("--verbose").arg((START_TIMEOUT_SECONDS * options.scale).to_string());
        command.arg(crate::root().join("benches/peers").join(script));
        command.args(self.nacre_program(options)).args(args);
        command.env("SERVICES", options.services(self).join(" "));
        command.env("PORT", (2000 + 100 * self as u32).to_string());
        command.env("STORE_MIB", options.store_mib(self).to_string());
        command.env("OSDS", options.osds().to_string()).env("CODED", options.is_coded.to_string());
        command.env("IMAGE_MIB", options.image_mib().to_string());
        command
    }
}

/// Dropping it stops the daemons and removes the data.
pub struct Cluster {
    system: System,
    pub dir: TempDir,
    pub daemons: Daemons,
    pub bucket: Option<Bucket>,
    /// In seconds, of the block client.
    pub client_startup_cpu: Option<f64>,
}

impl Cluster {
    pub fn start(system: System, options: &Options) -> anyhow::Result<Cluster> {
        let dir = tempfile::Builder::new().prefix(system.name()).rand_bytes(0).tempdir()?;
        let (log, url) = (dir.path().join("start.out"), dir.path().join("s3.url"));
        let status =
            Process::start(system.start_command(options).current_dir(&dir), &log)?.0.wait()?;
        let daemons = Daemons::read(&dir.path().join("pids"))?;
        let mut cluster = Cluster { system, dir, daemons, bucket: None, client_startup_cpu: None };
        ensure!(status.success(), "{}", run_in(cluster.dir.path(), "tail start.out")?.trim());
        if url.exists() {
            let url = std::fs::read_to_string(url)?;
            cluster.bucket = Some(Bucket::create(system.title(), url.trim()).context("S3")?);
        }
        Ok(cluster)
    }

    /// Nacre's mount with `--write-behind`, or a directory in the only mount of another system.
    pub fn write_behind_dir(&self) -> anyhow::Result<PathBuf> {
        let mount = self.dir.path().join("write-behind");
        if mount.exists() {
            return Ok(mount);
        }
        ensure!(self.system != System::Nacre, "this binary has no 'fs mount --write-behind'");
        let dir = self.dir.path().join("mount/write-behind");
        std::fs::create_dir_all(&dir)?;
        Ok(dir)
    }

    pub fn block_load(
        &self,
        load: &Load,
        seconds: f64,
        options: &Options,
    ) -> anyhow::Result<Sample> {
        let (folder, program) = (self.dir.path(), self.system.nacre_program(options));
        if self.system == System::Floor {
            let address: String = std::fs::read_to_string(folder.join("address"))?;
            return floor::measure(&floor::program()?, address.trim(), load, seconds);
        }
        let credential = ("NACRE_CLUSTER", folder.join("cluster/admin.nacre"));
        // A baseline may have no libraries.
        let is_compared: bool = matches!(self.system, System::Nacre | System::Baseline);
        let uses_bench: bool =
            self.system == System::ImageBench || is_compared && options.baseline.is_some();
        if let Some(program) = program.filter(|_| uses_bench) {
            let mut nacre = Command::new(program);
            nacre.envs([credential]);
            return run_image_bench(nacre, load, seconds);
        }
        let is_cached = matches!(self.system, System::LibrbdCached | System::CephCached);
        let conf = if program.is_some() { "/dev/null".into() } else { folder.join("ceph.conf") };
        let mut fio = rbd_fio(&conf, is_cached);
        fio.envs([credential]);
        if let Some(libraries) = program.map(|program| program.with_file_name("ceph")) {
            ensure!(libraries.exists(), "{} is missing: run './x build'", libraries.display());
            fio.env("LD_LIBRARY_PATH", libraries);
        } else if options.is_local {
            fio.env(
                "CEPH_ARGS",
                "--rbd_read_from_replica_policy=localize --crush_location=host=h0",
            );
        }
        run_fio(fio, load, seconds)
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.daemons.kill();
        let _ = run_in(self.dir.path(), "umount --lazy mount write-behind");
    }
}
