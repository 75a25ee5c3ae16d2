//! The subcommands, arguments and help texts of `nacre image`.

use super::image_space::Counted;
use crate::units::ImageSize;
use clap::Subcommand;
use nacre_transfer::formats::Format;
use nacre_transfer::image::ImageBenchArgs;
use nacre_volumes::image_spec::ImageSpec;
use std::path::PathBuf;

#[derive(Subcommand)]
pub enum ImageCommand {
    /// Create a thin-provisioned image.
    Create {
        /// New image, as POOL/IMAGE or POOL/NAMESPACE/IMAGE.
        image: ImageSpec,
        /// Size, with a suffix B, k, M, G, T or P (powers of 1024). A bare number means bytes.
        #[arg(long)]
        size: ImageSize,
    },
    /// List the images in a pool or namespace.
    Ls {
        /// Pool name, or POOL/NAMESPACE.
        #[arg(default_value = "rbd")]
        pool: String,
    },
    /// Migrate a pool's images from the earliest image format, which had no clones.
    ///
    /// Also resumes an interrupted migration, and restores image names that an old client has
    /// removed. An image is unavailable while it is migrated.
    Migrate {
        /// Pool name.
        pool: String,
        /// Start even if the snapshots may not fit. A cluster that runs full stops all writes.
        #[arg(long)]
        force: bool,
    },
    /// Show an image's size, parent, snapshots and owner.
    Info {
        /// Image, as POOL/IMAGE.
        image: ImageSpec,
    },
    /// Show the space that images and their snapshots use.
    ///
    /// The figures count one replica. Data that an image shares with its clones counts for each of
    /// them.
    Du {
        /// POOL or POOL/NAMESPACE for all its images, or POOL/IMAGE for one.
        images: Counted,
    },
    /// List the byte ranges of an image that may have changed since a snapshot.
    Diff {
        /// Image or snapshot, as POOL/IMAGE or POOL/IMAGE@SNAP.
        image: ImageSpec,
        /// Name of the earlier snapshot. Without it, all ranges that contain data are listed.
        #[arg(long)]
        from: Option<String>,
    },
    /// Delete an image and its data.
    ///
    /// Refused while the image has snapshots or a client has it open. `nacre image trash mv` is the
    /// reversible alternative.
    Rm {
        /// Image, as POOL/IMAGE.
        image: ImageSpec,
        /// Do not ask for confirmation. Without a terminal, the command never asks.
        #[arg(long)]
        yes: bool,
    },
    /// Fence the client that has an image open for writing, so that another client can open it.
    TakeOver {
        /// Image, as POOL/IMAGE.
        image: ImageSpec,
        /// Do not ask for confirmation. Required without a terminal.
        #[arg(long)]
        yes: bool,
    },
    /// Let the NBD clients that an image was taken from write to it again.
    ///
    /// Stop them first: a client that continues with its cached data corrupts the image. `nacre
    /// image info` lists them. You need this only if a gateway cannot tell a new client from a
    /// fenced one, as with the kernel's nbd driver or a remote host.
    Unfence {
        /// Image, as POOL/IMAGE.
        image: ImageSpec,
        /// Unfence only the clients at this socket path or IP address.
        #[arg(long)]
        address: Option<String>,
        /// Do not ask for confirmation. Required without a terminal.
        #[arg(long)]
        yes: bool,
    },
    /// Grow or shrink an image.
    ///
    /// A mapped image can grow. Shrinking is refused while any client has the image open.
    Resize {
        /// Image, as POOL/IMAGE.
        image: ImageSpec,
        /// New size, with a suffix B, k, M, G, T or P (powers of 1024). A bare number means bytes,
        /// and is refused if it would leave less than 1 MiB, or a thousandth of the image.
        #[arg(long)]
        size: ImageSize,
        /// Allow a smaller size, which discards the data beyond it.
        #[arg(long)]
        allow_shrink: bool,
    },
    /// Rename an image. Refused while the image is mapped, exported or otherwise open.
    Rename {
        /// Image, as POOL/IMAGE.
        image: ImageSpec,
        /// New name, as POOL/IMAGE in the same pool and namespace.
        to: ImageSpec,
    },
    /// Manage image snapshots.
    #[command(subcommand, visible_alias = "snapshot")]
    Snap(SnapCommand),
    /// Create a copy-on-write clone of a snapshot.
    ///
    /// The clone shares the snapshot's data, so it is ready immediately and uses no space at first.
    /// In another pool or namespace, the first clone copies the data, and the next ones share that.
    Clone {
        /// Snapshot, as POOL/IMAGE@SNAP.
        snapshot: ImageSpec,
        /// New image, as POOL/IMAGE.
        image: ImageSpec,
    },
    /// List the clones of a snapshot, or of all snapshots of an image.
    Children {
        /// Image or snapshot, as POOL/IMAGE or POOL/IMAGE@SNAP.
        image: ImageSpec,
    },
    /// Copy an image or snapshot to a new image in any pool.
    Cp {
        /// Image or snapshot, as POOL/IMAGE or POOL/IMAGE@SNAP.
        image: ImageSpec,
        /// New image, as POOL/IMAGE.
        to: ImageSpec,
        /// Copy the snapshots too.
        #[arg(long)]
        deep: bool,
    },
    /// Move an image to another pool or namespace, with its snapshots.
    ///
    /// A virtual machine that uses librbd keeps running. Refused while the image is mapped or
    /// exported. If the command is interrupted, repeat it.
    Mv {
        /// Image, as POOL/IMAGE.
        image: ImageSpec,
        /// New name, as POOL/IMAGE.
        to: ImageSpec,
    },
    /// Free the blocks of an image that hold only zeroes. The image can stay in use.
    Sparsify {
        /// Image, as POOL/IMAGE.
        image: ImageSpec,
    },
    /// Manage an image's metadata, which its clones and copies take along.
    #[command(subcommand)]
    Meta(super::image_meta::MetaCommand),
    /// Manage groups of images that are snapshotted and rolled back together.
    #[command(subcommand)]
    Group(super::image_group::GroupCommand),
    /// Manage namespaces, which separate the tenants of a pool.
    #[command(subcommand)]
    Namespace(super::image_namespace::NamespaceCommand),
    /// Move images to the trash, and restore or purge them.
    #[command(subcommand)]
    Trash(super::image_trash::TrashCommand),
    /// Make an image independent of the snapshot that it was cloned from or rolled back to.
    ///
    /// The image can stay in use. You need this only to reclaim the space of a removed parent, or
    /// to shorten a chain of clones.
    Flatten {
        /// Image, as POOL/IMAGE.
        image: ImageSpec,
    },
    /// Map an image as a block device on this host, and print the device's path.
    ///
    /// The device is also linked as /dev/nacre/POOL/IMAGE. Needs root, and starts the node daemon
    /// if necessary.
    Map(super::map::MapArgs),
    /// Remove an image's block device. Refused while the device is in use, unless --force is given.
    Unmap(super::map::UnmapArgs),
    /// Map the images listed in /etc/nacre/images, waiting for the cluster if necessary. For use at
    /// boot.
    MapAll(super::image_boot::MapAllArgs),
    /// Unmap the images listed in /etc/nacre/images.
    UnmapAll(super::image_boot::ListArgs),
    /// List the images that are mapped on this host.
    Showmapped(nacre_servers::node::Place),
    /// Create an image from raw data, a qcow2 or VMDK file, or an export of Ceph.
    ///
    /// Clients cannot open the image until the import is complete.
    Import {
        /// File, block device or pipe to read, or `-` for stdin.
        file: PathBuf,
        /// New image, as POOL/IMAGE.
        image: ImageSpec,
        /// Format to convert from; `rbd` is Ceph's export format 2. Default: raw, with a warning if
        /// the file looks like another.
        #[arg(long)]
        format: Option<Format>,
    },
    /// Apply a diff from `export-diff`, Nacre's or Ceph's, and take its end snapshot.
    ///
    /// The image must be unchanged since the diff's start snapshot. A diff without one creates the
    /// image. If the diff is truncated or damaged, the image stays as it was.
    ImportDiff {
        /// File or pipe to read, or `-` for stdin.
        file: PathBuf,
        /// Image, as POOL/IMAGE.
        image: ImageSpec,
    },
    /// Write the changes since a snapshot to a file, in Ceph's format.
    ExportDiff {
        /// Image or snapshot, as POOL/IMAGE or POOL/IMAGE@SNAP.
        image: ImageSpec,
        /// File or pipe to write, or `-` for stdout.
        file: PathBuf,
        /// Older snapshot to start from. Default: write all data.
        #[arg(long, alias = "from-snap", value_name = "SNAP")]
        from: Option<String>,
    },
    /// Copy an image or snapshot to a file.
    Export {
        /// Image or snapshot, as POOL/IMAGE or POOL/IMAGE@SNAP.
        image: ImageSpec,
        /// File, block device or pipe to write, or `-` for stdout.
        file: PathBuf,
        /// 1 for raw data, or 2 for Ceph's format with snapshots and metadata.
        #[arg(long, default_value_t = 1, value_name = "NUMBER")]
        #[arg(value_parser = clap::value_parser!(u8).range(1..=2))]
        export_format: u8,
    },
    /// Measure the throughput and latency of an image. Writes, the default, destroy its data.
    Bench(ImageBenchArgs),
}

#[derive(Subcommand)]
pub enum SnapCommand {
    /// Take a crash-consistent snapshot of one or more images.
    ///
    /// Snapshots that are named together capture the same point in time, as a database with its log
    /// on another image needs.
    Create {
        /// New snapshots, each as POOL/IMAGE@SNAP.
        #[arg(required = true)]
        snapshots: Vec<ImageSpec>,
    },
    /// List an image's snapshots.
    Ls {
        /// Image, as POOL/IMAGE.
        image: ImageSpec,
    },
    /// Delete a snapshot.
    ///
    /// Its clones keep their data. Unmap the snapshot first, or its device fails.
    Rm {
        /// Snapshot, as POOL/IMAGE@SNAP.
        snapshot: ImageSpec,
    },
    /// Delete all snapshots of an image, except those of its group.
    Purge {
        /// Image, as POOL/IMAGE.
        image: ImageSpec,
    },
    /// Rename a snapshot.
    Rename {
        /// Snapshot, as POOL/IMAGE@SNAP.
        snapshot: ImageSpec,
        /// New name, as SNAP or POOL/IMAGE@SNAP.
        to: String,
    },
    /// Keep a snapshot from being deleted. Clones do not need this.
    Protect {
        /// Snapshot, as POOL/IMAGE@SNAP.
        snapshot: ImageSpec,
    },
    /// Allow a protected snapshot to be deleted.
    Unprotect {
        /// Snapshot, as POOL/IMAGE@SNAP.
        snapshot: ImageSpec,
    },
    /// Restore an image's data and size from a snapshot.
    ///
    /// Refused while any client has the image open. The rollback takes effect immediately. The
    /// command then flattens the image, which is safe to interrupt.
    Rollback {
        /// Snapshot, as POOL/IMAGE@SNAP.
        snapshot: ImageSpec,
    },
}
