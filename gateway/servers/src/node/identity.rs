//! The credential of the node daemon. All of its devices use it, whichever one `nacre image map`
//! was given, so that command checks its own against it.

use super::Place;
use anyhow::{Context as _, ensure};
use nacre_admin::auth;
use nacre_console::Context;
use nacre_maps::{Access, Caps};
use nacre_net::tls::Credentials;
use nacre_os::file;
use nacre_volumes::image_spec::ImageSpec;
use serde::{Deserialize, Serialize};
use std::fs;
use std::path::{Path, PathBuf};

const FILE: &str = "identity.json";

/// What the daemon records in its directory before it answers requests.
#[derive(Serialize, Deserialize)]
pub struct Identity {
    fsid: String,
    entity: String,
    file: String,
    pid: u32,
}

impl Identity {
    pub const SECOND_DAEMON: &str = "Unmap its images and stop it, or start a second one with \
        `nacre node serve --dir DIR --names LINKS` and add --dir DIR here";

    /// The identity of this process.
    pub fn new(context: &Context, credentials: &Credentials) -> anyhow::Result<Identity> {
        Ok(Identity {
            fsid: credentials.fsid.clone(),
            entity: credentials.entity.to_string(),
            file: std::path::absolute(context.credential_file()?)?.display().to_string(),
            pid: std::process::id(),
        })
    }

    pub fn save(&self, place: &Place) -> anyhow::Result<()> {
        let path = place.dir.join(FILE);
        file::replace(&path, serde_json::to_string(self)?.as_bytes(), file::Access::Private)
            .with_context(|| path.display().to_string())
    }

    /// That of the last daemon. One of 0.1.0 records none, and leaves a file older than its socket.
    pub fn load(place: &Place) -> Option<Identity> {
        let path = place.dir.join(FILE);
        let modified = |path: &Path| fs::metadata(path).and_then(|found| found.modified()).ok();
        if modified(&path) < modified(&place.socket()) {
            return None;
        }
        serde_json::from_slice(&fs::read(path).ok()?).ok()
    }

    /// The file with which to restart the daemon, unless the caller's serves as well or is all there is.
    pub fn file_for_restart(self, context: &Context) -> Option<PathBuf> {
        let is_same =
            |found: Credentials| found.fsid == self.fsid && found.entity.to_string() == self.entity;
        if context.has_credential_file() && context.credentials().is_ok_and(is_same) {
            return None;
        }
        let file = PathBuf::from(&self.file);
        Credentials::load(&file).is_ok_and(|found| found.fsid == self.fsid).then_some(file)
    }

    /// Refuses a caller whose credential is of another cluster.
    pub fn check_cluster(&self, context: &Context, advice: &str) -> anyhow::Result<()> {
        let (pid, own) = (self.pid, &self.fsid);
        context.check_cluster(own, &format!("the node daemon (process {pid})"), advice)
    }

    /// Refuses a mapping in another cluster than the caller's, or one that its caps do not allow.
    pub fn check_caller(
        &self,
        context: &Context,
        image: &ImageSpec,
        read_only: bool,
    ) -> anyhow::Result<()> {
        // A caller without any credential file means the daemon's.
        if !context.has_credential_file() {
            return Ok(());
        }
        let credentials = context.credentials()?;
        let caller = Identity::new(context, &credentials)?;
        self.check_cluster(context, Identity::SECOND_DAEMON)?;
        if (&caller.entity, &caller.file) == (&self.entity, &self.file) {
            return Ok(());
        }
        let entry = context.ask(&auth::Get { entity: credentials.entity.into() });
        let entry = entry.with_context(|| format!("cannot check the caps of {}", caller.entity))?;
        let caps: Caps = entry.caps.get("osd").map_or(Ok(Caps::default()), |text| text.parse())?;
        let (pool, namespace) = image.pool.split_once('/').unwrap_or((&image.pool, ""));
        let needed = Access { write: !read_only, ..Access::ALL };
        let letters = if read_only { "rx" } else { "rwx" };
        ensure!(
            caps.allow(needed, pool, namespace),
            "{} may not map {image}: its osd cap must allow {letters} in {}",
            caller.entity,
            image.pool
        );
        if caller.entity != self.entity {
            eprintln!(
                "note: the device uses the node daemon's credential, {}. Revoking {} does not stop it",
                self.entity, caller.entity
            );
        }
        Ok(())
    }
}
