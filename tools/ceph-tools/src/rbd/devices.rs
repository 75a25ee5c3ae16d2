//! Block devices, which `nacre image map` provides.
//!
//! OpenStack and Proxmox find a device by the links that udev creates for Ceph's. Ours lead to the
//! node daemon's link for the image, so a leftover never leads to a device that has been reused.

use super::spec::Spec;
use crate::arguments::Arguments;
use crate::program::{note, print};
use nacre_admin::text::cell;
use nacre_ceph::{Error, Result};
use nacre_client::image::Disk;
use serde_json::{Value, json};
use std::fs;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;

pub const COMMANDS: &[&str] = &[
    "map|device map: IMAGE --snap --read-only --exclusive --options",
    "unmap|device unmap: IMAGE --snap --options",
    "showmapped|device list|device ls: --format",
];
/// The node daemon needs a credential file, also when it restarts.
const CREDENTIALS: &str = "/run/nacre-rbd";
const NODE_LINKS: &str = "/dev/nacre";
const LINKS: &str = "/dev/rbd";
const PROXMOX_LINKS: &str = "/dev/rbd-pve";

pub fn run(arguments: &Arguments) -> Result<()> {
    let mut flags = Vec::from_iter(arguments.has("read-only").then_some("--read-only"));
    let mut is_exclusive = arguments.has("exclusive");
    let defaults = arguments.config.text("rbd_default_map_options");
    let defaults = (arguments.command == "map").then_some(&defaults[..]);
    let lists = defaults.into_iter().chain(arguments.get("options"));
    for option in lists.flat_map(|list| list.split_terminator(',')) {
        match (arguments.command, option) {
            ("map", "ro") => flags = vec!["--read-only"],
            ("map", "exclusive") => is_exclusive = true,
            // Every device receives data into buffers of its own.
            ("map", "rxbounce") => {}
            // Every device reads from the nearest replica.
            ("map", "read_from_replica=localize") => {}
            ("map", _) if option.starts_with("crush_location=") => {
                return Err(Error::unsupported(
                    "the option 'crush_location' is not supported, because all devices share the \
                     node daemon's location: remove it, and set NACRE_CRUSH_LOCATION for that daemon",
                ));
            }
            ("unmap", "force") => flags = vec!["--force"],
            _ => return Err(Error::unsupported(format!("the option '{option}' is not supported"))),
        }
    }
    match arguments.command {
        "map" => map(arguments, &flags, is_exclusive),
        "unmap" => {
            let image = match arguments.need("image")? {
                path if path.starts_with('/') => fs::canonicalize(path)?.display().to_string(),
                // This link exists only if the image is mapped from the cluster that is meant.
                _ => {
                    let name = Spec::of(arguments, "image")?.to_nacre();
                    let device = fs::canonicalize(match arguments.config.credentials() {
                        Ok(found) => format!("{PROXMOX_LINKS}/{}/{name}", found.fsid),
                        // As in Ceph, unmapping needs no key.
                        Err(error) if error.errno == libc::ENOENT => format!("{LINKS}/{name}"),
                        Err(error) => return Err(error),
                    });
                    let missing =
                        |_| Error::invalid(format!("{name}: not a mapped image or snapshot"));
                    device.map_err(missing)?.display().to_string()
                }
            };
            nacre_image(&[&["unmap"], &flags[..], &["--", &image]].concat())?;
            remove_dead_links();
            Ok(())
        }
        _ => list(arguments),
    }
}

fn nacre_image(words: &[&str]) -> Result<Value> {
    let mut command = Command::new(std::env::current_exe()?);
    let output = command.arg0("nacre").args(["--json", "image"]).args(words).output()?;
    let messages = String::from_utf8_lossy(&output.stderr);
    if !output.status.success() {
        return Err(Error::new(0, messages.trim().trim_start_matches("nacre: ")));
    }
    messages.lines().for_each(note);
    Ok(serde_json::from_slice(&output.stdout).unwrap_or_default())
}

fn map(arguments: &Arguments, flags: &[&str], is_exclusive: bool) -> Result<()> {
    let image = Spec::of(arguments, "image")?.to_nacre().to_string();
    if image.split('/').any(|part| part == "..") {
        return Err(Error::invalid(format!("'{image}' cannot be the name of a link")));
    }
    // A key that the cluster refuses must not replace the daemon's.
    let is_shared = crate::program::connected(arguments, |arguments, cluster| {
        Box::pin(async {
            let spec = Spec::of(arguments, "image")?;
            let info = spec.pool(cluster).await?.image_info(&spec.name).await?;
            Ok(spec.snapshot.is_none() && info.metadata.contains_key(Disk::SHARED))
        })
    })?;
    let flags = if is_shared && !is_exclusive && flags.is_empty() { &["--shared"] } else { flags };
    let credentials = arguments.config.credentials()?;
    let file = format!("{CREDENTIALS}/{}.{}.nacre", credentials.fsid, credentials.entity);
    fs::create_dir_all(CREDENTIALS)?;
    credentials.save(Path::new(&file)).map_err(|it| Error::new(libc::EACCES, it.to_string()))?;
    remove_dead_links();
    let target = Path::new(NODE_LINKS).join(&image);
    let links = [
        Path::new(LINKS).join(&image),
        Path::new(PROXMOX_LINKS).join(&credentials.fsid).join(&image),
    ];
    if let Some(taken) = links.iter().find(|link| link.read_link().is_ok_and(|it| it != target)) {
        return Err(Error::new(libc::EEXIST, format!("{} is a device of Ceph", taken.display())));
    }
    let device = nacre_image(&[&["map", "--cluster", &file], flags, &["--", &image]].concat())?;
    for link in links.iter().filter(|link| !link.is_symlink()) {
        link.parent().map_or(Ok(()), fs::create_dir_all)?;
        std::os::unix::fs::symlink(&target, link)?;
    }
    print(&(cell(&device["path"]) + "\n"))
}

fn remove_dead_links() {
    let mut paths = vec![Path::new(LINKS).to_owned(), PROXMOX_LINKS.into()];
    while let Some(path) = paths.pop() {
        match path.read_link() {
            Ok(target) if target.starts_with(NODE_LINKS) && !target.exists() => {
                drop(fs::remove_file(path))
            }
            Ok(_) => {}
            Err(_) => {
                paths.extend(path.read_dir().into_iter().flatten().flatten().map(|it| it.path()))
            }
        }
    }
}

fn list(arguments: &Arguments) -> Result<()> {
    let mut rows = Vec::new();
    for device in nacre_image(&["showmapped"])?.as_array().into_iter().flatten() {
        let (spec, path) = (Spec::default().named(&cell(&device["name"]))?, cell(&device["path"]));
        rows.push(json!({
            "id": path.trim_start_matches(|c: char| !c.is_ascii_digit()),
            "pool": spec.pool,
            "namespace": spec.namespace,
            "name": spec.name,
            "snap": spec.snapshot.as_deref().unwrap_or("-"),
            "device": path,
        }));
    }
    arguments
        .show_table(rows, "id=id pool=pool namespace=namespace image=name snap=snap device=device")
}
