//! `nacre image map`, `unmap` and `showmapped`: images as block devices of this machine. The node
//! daemon makes them; this asks it.

use super::Context;
use crate::output::{self, Format};
use anyhow::Context as _;
use clap::Args;
use nacre_admin::text::{Table, human_bytes};
use nacre_node::control::{Answer, Ask, ask};
use nacre_node::{Attach, Condition, Device, Kind};
use nacre_servers::node::{self, Identity, Place};
use nacre_volumes::image_spec::ImageSpec;
use std::io::ErrorKind;
use std::time::{Duration, Instant};

/// How long a daemon that is started may take until it answers.
const START_TIMEOUT: Duration = Duration::from_secs(30);
const LOOK_PERIOD: Duration = Duration::from_millis(50);

#[derive(Args)]
pub struct MapArgs {
    /// POOL/IMAGE, or POOL/IMAGE@SNAP to map a snapshot read-only.
    image: ImageSpec,
    /// Map the image read-only.
    #[arg(long)]
    read_only: bool,
    /// Allow concurrent writers on other hosts that also use --shared. Safe only for cluster file
    /// systems such as GFS2 and OCFS2.
    #[arg(long)]
    shared: bool,
    #[command(flatten)]
    node: Place,
}

#[derive(Args)]
pub struct UnmapArgs {
    /// POOL/IMAGE, POOL/IMAGE@SNAP or the device's path.
    image: String,
    /// Unmap even if the device is in use or the cluster is unreachable. Pending and later I/O
    /// fails with EIO, and data that was not yet written back is lost.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    node: Place,
}

pub fn map(context: &Context, args: MapArgs) -> anyhow::Result<()> {
    let device = attach(context, &args.node, &args.image, args.read_only, args.shared)?;
    let json = serde_json::to_value(&device)?;
    output::print(context.format, &json, |_| format!("{}\n", device.path.display()));
    Ok(())
}

/// Asks the node daemon for the image's device, and starts the daemon if it does not run.
pub(super) fn attach(
    context: &Context,
    node: &Place,
    image: &ImageSpec,
    read_only: bool,
    shared: bool,
) -> anyhow::Result<Device> {
    let options = Attach {
        read_only: read_only || image.snapshot.is_some(),
        shared,
        purpose: "nacre image map".into(),
    };
    let socket = node.socket();
    match ask(&socket, &Ask::List) {
        Err(error) if is_absent(&error) => {
            if let Some(former) = Identity::load(node).filter(|_| node.has_devices()) {
                former.check_cluster(context, Identity::SECOND_DAEMON)?;
            }
            start(context, node)?;
        }
        answer => drop(told(answer)?),
    }
    if let Some(daemon) = Identity::load(node) {
        daemon.check_caller(context, image, options.read_only)?;
    }
    let answer = ask(&socket, &Ask::Attach { volume: image.to_string(), options });
    told(answer)?.into_iter().next().context("the node daemon's reply lists no device")
}

fn start(context: &Context, place: &Place) -> anyhow::Result<()> {
    anyhow::ensure!(
        rustix::process::geteuid().is_root(),
        "the node daemon is not running, and only root can start it: run this as root"
    );
    // Devices that wait for a daemon would fail under the credential of another cluster or tenant.
    let former = Identity::load(place).filter(|_| place.has_devices());
    let cluster = match former.and_then(|former| former.file_for_restart(context)) {
        Some(file) => {
            eprintln!(
                "restarting the node daemon with {}. For another credential, stop it and run \
                 `nacre --cluster FILE node serve`",
                file.display()
            );
            file
        }
        None => context.credential_file()?,
    };
    let cluster = std::path::absolute(cluster)?;
    node::start(place, "serve", Some(&cluster))?;
    let deadline = Instant::now() + START_TIMEOUT;
    while let Err(error) = ask(&place.socket(), &Ask::List) {
        if Instant::now() > deadline {
            let log = place.socket().with_file_name("serve.log");
            return Err(error).with_context(|| {
                format!("the node daemon does not answer: see {}", log.display())
            });
        }
        std::thread::sleep(LOOK_PERIOD);
    }
    Ok(())
}

/// What the daemon answered, or why there is no answer.
pub(super) fn told(answer: std::io::Result<Answer>) -> anyhow::Result<Vec<Device>> {
    match answer {
        Ok(answer) => Ok(answer?),
        Err(error) if error.kind() == ErrorKind::PermissionDenied => {
            Err(error).context("only root can use the node daemon: run this as root")
        }
        Err(error) => Err(error).context(
            "the node daemon is not running, and I/O to mapped devices waits for it: start \
             'nacre node serve'",
        ),
    }
}

pub(super) fn is_absent(error: &std::io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::ConnectionRefused)
}

pub fn unmap(context: &Context, args: &UnmapArgs) -> anyhow::Result<()> {
    let (volume, socket) = (args.image.clone(), args.node.socket());
    if args.force
        && !volume.starts_with('/')
        && let Some(daemon) = Identity::load(&args.node)
    {
        daemon.check_cluster(context, "To unmap its image anyway, give the device's path")?;
    }
    let request = if args.force { Ask::ForceDetach { volume } } else { Ask::Detach { volume } };
    let mut answer = ask(&socket, &request);
    if answer.as_ref().is_err_and(is_absent) {
        let image = &args.image;
        anyhow::ensure!(
            args.node.has_devices(),
            "{image} is not mapped: this machine has no mapped images"
        );
        if args.force {
            start(context, &args.node)?;
            answer = ask(&socket, &request);
        }
    }
    match answer {
        Ok(Err(refusal)) if refusal.kind == Kind::InUse && !args.force => {
            anyhow::bail!("{refusal}. To fail its I/O and unmap it anyway, add --force")
        }
        Ok(Err(refusal)) if refusal.kind == Kind::Invalid && args.force => {
            anyhow::bail!("the node daemon is too old for --force: restart it first ({refusal})")
        }
        answer => told(answer).map(drop),
    }
}

pub fn show(context: &Context, place: &Place) -> anyhow::Result<()> {
    let devices = match ask(&place.socket(), &Ask::List) {
        Err(error) if is_absent(&error) && !place.has_devices() => Vec::new(),
        answer => told(answer)?,
    };
    let json = serde_json::to_value(&devices)?;
    if context.format == Format::Human && devices.is_empty() {
        output::say("No image is mapped on this machine.");
        return Ok(());
    }
    output::print(context.format, &json, |_| {
        let mut table = Table::new(&["IMAGE", "DEVICE", "SIZE", "MODE", "STATE", "FOR"]);
        for device in &devices {
            let state = match &device.condition {
                Condition::Good => "good".into(),
                Condition::Waiting { reason, .. } => format!("waits: {reason}"),
                Condition::Lost { reason } => format!("lost: {reason}"),
            };
            let mode = if device.read_only { "read-only" } else { "read-write" };
            table.row([
                device.name.clone(),
                device.path.display().to_string(),
                human_bytes(device.bytes),
                mode.into(),
                state,
                device.purpose.clone(),
            ]);
        }
        table.render()
    });
    Ok(())
}
