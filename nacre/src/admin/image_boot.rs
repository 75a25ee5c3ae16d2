//! `nacre image map-all` and `unmap-all`: the images that a machine maps at boot.
//!
//! The list has one image a line: `POOL/IMAGE[@SNAP] [read-only] [shared]`. A word that starts with
//! `#` begins a comment. An image that fails does not keep the others from being mapped.

use super::Context;
use super::map::{attach, is_absent, told};
use crate::output;
use anyhow::{Context as _, bail, ensure};
use clap::Args;
use nacre_console::times;
use nacre_node::control::{Ask, ask};
use nacre_node::{Device, Kind, Refusal};
use nacre_servers::boot;
use nacre_servers::node::Place;
use nacre_volumes::image_spec::ImageSpec;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

const RETRY_PERIOD: Duration = Duration::from_secs(1);
/// How long `unmap-all` tries again, because udev and others open devices for a moment. Nobody repeats
/// it at a shutdown, where systemd allows 90 s.
const UNMAP_WAIT: Duration = Duration::from_secs(15);

#[derive(Args)]
pub struct ListArgs {
    /// List of images, one a line: POOL/IMAGE or POOL/IMAGE@SNAP, optionally followed by
    /// `read-only` or `shared`.
    #[arg(long, value_name = "PATH", default_value = "/etc/nacre/images")]
    file: PathBuf,
    #[command(flatten)]
    node: Place,
}

#[derive(Args)]
pub struct MapAllArgs {
    #[command(flatten)]
    list: ListArgs,
    /// Retry for this long while the cluster is unreachable or an image has another owner. After a
    /// crash, this host's own previous lease lasts for up to 30 s. A bare number means seconds.
    #[arg(long, value_name = "DURATION", default_value = "5m")]
    #[arg(value_parser = times::seconds_in(0..=u32::MAX.into(), Some(times::SECONDS)))]
    wait: u64,
    /// Wait without a time limit while the monitors or an image's OSDs do not reply, and start
    /// --wait afterwards. At boot, users can log in meanwhile.
    #[arg(long)]
    wait_for_cluster: bool,
}

struct Entry {
    image: ImageSpec,
    read_only: bool,
    shared: bool,
}

fn parse_line(line: &str) -> anyhow::Result<Option<Entry>> {
    let mut words = line.split_whitespace().take_while(|word| !word.starts_with('#'));
    let Some(image) = words.next() else { return Ok(None) };
    let image: ImageSpec = image.parse().map_err(anyhow::Error::msg)?;
    let mut entry = Entry { image, read_only: false, shared: false };
    for word in words {
        match word {
            "read-only" => entry.read_only = true,
            "shared" => entry.shared = true,
            _ => bail!("unknown option '{word}': the options are 'read-only' and 'shared'"),
        }
    }
    Ok(Some(entry))
}

/// The valid entries of the list. What is wrong with the other lines is added to `failures`.
fn read_list(file: &Path, failures: &mut Vec<String>) -> anyhow::Result<Vec<Entry>> {
    let text = nacre_os::text::read_file(file)
        .with_context(|| format!("cannot read the list of images {}", file.display()))?;
    let mut entries = Vec::new();
    for (at, line) in text.lines().enumerate() {
        match parse_line(line) {
            Ok(entry) => entries.extend(entry),
            Err(error) => failures.push(format!("{}, line {}: {error}", file.display(), at + 1)),
        }
    }
    Ok(entries)
}

/// Whether a later attempt may succeed without anybody's help.
fn is_transient(error: &anyhow::Error) -> bool {
    // The check of the caller's caps did not reach the monitors.
    if let Some(error) = error.downcast_ref::<nacre_client::OpError>() {
        return error.code != nacre_client::ErrorCode::NotPermitted;
    }
    match error.downcast_ref::<Refusal>() {
        // Under a daemon of 0.3.0, `Internal` includes monitors without a quorum.
        Some(refusal) => matches!(refusal.kind, Kind::Unavailable | Kind::InUse | Kind::Internal),
        // The daemon was restarted.
        None => error
            .downcast_ref::<std::io::Error>()
            .is_some_and(|error| error.kind() != std::io::ErrorKind::PermissionDenied),
    }
}

fn is_cluster_away(error: &anyhow::Error) -> bool {
    let is_unavailable = |refusal: &Refusal| refusal.kind == Kind::Unavailable;
    boot::is_cluster_away(error) || error.downcast_ref().is_some_and(is_unavailable)
}

pub fn map_all(context: &Context, args: &MapAllArgs) -> anyhow::Result<()> {
    if args.wait_for_cluster {
        boot::allow_logins_soon();
    }

    let wait: Duration = Duration::from_secs(args.wait);
    let mut deadline: Instant = Instant::now() + wait;
    let (mut devices, mut failures): (Vec<Device>, Vec<String>) = Default::default();
    let mut pending = read_list(&args.list.file, &mut failures)?;
    let mut is_retry = false;
    while !pending.is_empty() {
        pending.retain(|Entry { image, read_only, shared }| {
            let attached = attach(context, &args.list.node, image, *read_only, *shared);
            let is_away = args.wait_for_cluster && attached.as_ref().is_err_and(is_cluster_away);
            if is_away {
                deadline = Instant::now() + wait;
            }

            match attached {
                Ok(device) => devices.push(device),
                Err(error) if is_away || is_transient(&error) && Instant::now() < deadline => {
                    if !is_retry {
                        eprintln!("waiting for {image}: {}", output::harmless(&error.to_string()));
                    }
                    return true;
                }
                Err(error) => failures.push(format!("{image}: {error:#}")),
            }
            false
        });
        if !pending.is_empty() {
            is_retry = true;
            std::thread::sleep(RETRY_PERIOD);
        }
    }
    output::print(context.format, &serde_json::to_value(&devices)?, |_| {
        devices.iter().map(|one| format!("{} {}\n", one.name, one.path.display())).collect()
    });
    ensure!(failures.is_empty(), "not mapped:\n  {}", failures.join("\n  "));
    Ok(())
}

pub fn unmap_all(args: &ListArgs) -> anyhow::Result<()> {
    let deadline = Instant::now() + UNMAP_WAIT;
    let mut failures: Vec<String> = Vec::new();
    let mut pending = read_list(&args.file, &mut failures)?;
    while !pending.is_empty() {
        pending.retain(|Entry { image, .. }| {
            match ask(&args.node.socket(), &Ask::Detach { volume: image.to_string() }) {
                Err(error) if is_absent(&error) && !args.node.has_devices() => {}
                Ok(Err(refusal)) if refusal.kind == Kind::NotFound => {}
                answer => match told(answer) {
                    Ok(_) => {}
                    Err(error) if is_transient(&error) && Instant::now() < deadline => return true,
                    Err(error) => failures.push(format!("{image}: {error:#}")),
                },
            }
            false
        });
        if !pending.is_empty() {
            std::thread::sleep(RETRY_PERIOD);
        }
    }
    ensure!(failures.is_empty(), "not unmapped:\n  {}", failures.join("\n  "));
    Ok(())
}
