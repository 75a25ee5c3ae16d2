//! `nacre dev up --demo`: an image over NBD, a mount, an S3 gateway and the dashboard.
//!
//! Each step keeps what exists or runs, so repeating the command restores only what is missing.

use super::layout::Layout;
use super::service::{DASHBOARD, NBD, S3};
use super::{mount, s3};
use anyhow::Context as _;
use nacre_admin::pool;
use nacre_client::image::CreateOptions;
use nacre_client::{Cluster, ErrorCode};
use nacre_console::Context;
use nacre_net::private::shell_word;
use nacre_os::file::{Access, replace};
use nacre_process::background;
use serde::Serialize;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::IsTerminal as _;
use std::path::{Path, PathBuf};

const POOL: &str = "rbd";
const IMAGE: &str = "demo";
const IMAGE_BYTES: u64 = 1 << 30;
/// Contains the dashboard's login link, which is a secret.
const LINK_FILE: &str = "dashboard.url";

/// Where each part is served. This is also the output of `--json`.
#[derive(Serialize)]
pub struct Demo {
    dir: PathBuf,
    credentials: PathBuf,
    nbd_uri: Option<String>,
    mount: Option<PathBuf>,
    s3_endpoint: Option<String>,
    s3_console: Option<String>,
    dashboard_link_file: Option<PathBuf>,
    /// The parts that could not start, with the reasons.
    skipped: BTreeMap<&'static str, String>,
}

pub fn start(layout: &Layout, context: &Context, s3_port: Option<u16>) -> anyhow::Result<Demo> {
    context.with_cluster(create_image).context("cannot create the demo's image")?;
    let mut skipped = BTreeMap::new();
    let mut skip = |part, error| skipped.insert(part, nacre_console::sentence(&error));
    Ok(Demo {
        dir: layout.root.clone(),
        credentials: layout.admin(),
        nbd_uri: start_nbd(layout).map_err(|error| skip("image", error)).ok(),
        mount: mount::start(layout, context).map_err(|error| skip("mount", error)).ok(),
        s3_endpoint: s3::start(layout, s3_port).map_err(|error| skip("s3", error)).ok(),
        s3_console: S3.running(layout).and_then(|_| s3::console(layout)),
        dashboard_link_file: start_dashboard(layout).map_err(|error| skip("dashboard", error)).ok(),
        skipped,
    })
}

/// Stops every part that can be stopped, and returns the first error.
pub fn stop(layout: &Layout) -> anyhow::Result<()> {
    let unmounted = mount::stop(layout);
    let stopped = [DASHBOARD, S3, NBD].map(|service| service.stop(layout));
    let _ = fs::remove_file(layout.root.join(LINK_FILE));
    unmounted.and(stopped.into_iter().collect())
}

async fn create_image(cluster: Cluster) -> anyhow::Result<()> {
    if cluster.osdmap().await?.pool_by_name(POOL).is_none() {
        let application = Some("rbd".into());
        cluster.ask(&pool::Create { pool: POOL.into(), application, ..Default::default() }).await?;
    }
    let pool = cluster.pool(POOL).await?;
    match pool.image_info(IMAGE).await {
        Err(error) if error.code == ErrorCode::NotFound => {
            pool.create_image(IMAGE, CreateOptions::new(IMAGE_BYTES)).await?
        }
        info => info?,
    };
    Ok(())
}

fn start_nbd(layout: &Layout) -> anyhow::Result<String> {
    let socket = layout.root.join("nbd.sock");
    anyhow::ensure!(
        std::os::unix::net::SocketAddr::from_pathname(&socket).is_ok(),
        "the path {} is too long for a UNIX socket: give a shorter --dir",
        socket.display()
    );
    if NBD.running(layout).is_none() || !socket.exists() {
        NBD.stop(layout)?;
        NBD.start(layout, NBD.command(layout)?.arg("--unix").arg(&socket))?;
    }
    let encode = |&byte: &u8| match byte.is_ascii_alphanumeric() || b"/-._".contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    let socket: String = socket.as_os_str().as_encoded_bytes().iter().map(encode).collect();
    Ok(format!("nbd+unix:///{POOL}/{IMAGE}?socket={socket}"))
}

fn start_dashboard(layout: &Layout) -> anyhow::Result<PathBuf> {
    let path = layout.root.join(LINK_FILE);
    if DASHBOARD.running(layout).is_none() || read_link(&path).is_none() {
        DASHBOARD.stop(layout)?;
        // Only its owner can read the new file.
        replace(&path, b"", Access::Private).with_context(|| path.display().to_string())?;
        let mut command = DASHBOARD.command(layout)?;
        command.args(["--listen", "127.0.0.1:0"]).stdout(File::options().append(true).open(&path)?);
        DASHBOARD.start_until(layout, &mut command, || read_link(&path).is_some())?;
    }
    Ok(path)
}

fn read_link(file: &Path) -> Option<String> {
    Some(fs::read_to_string(file).ok()?.split_once('\n')?.0.into())
}

/// The directory to add to `PATH`, unless `nacre` already runs this program.
fn missing_from_path() -> Option<PathBuf> {
    let program = background::program().ok()?;
    let path = std::env::var_os("PATH").unwrap_or_default();
    let found = std::env::split_paths(&path).find_map(|dir| dir.join("nacre").canonicalize().ok());
    program.parent().filter(|_| found.as_ref() != Some(&program)).map(PathBuf::from)
}

impl Demo {
    /// What runs, what was skipped, and commands to try.
    pub fn text(&self) -> String {
        let dashboard = self.dashboard_link_file.as_ref().map(|file| {
            // Redirected output often ends up in a log that others can read.
            let link = read_link(file).filter(|_| std::io::stdout().is_terminal());
            link.unwrap_or_else(|| format!("open the link in {}", file.display()))
        });
        let with_console = |endpoint: &String| match &self.s3_console {
            Some(console) => format!("{endpoint}, and its console {console}"),
            None => endpoint.clone(),
        };
        let parts = [
            ("dashboard", dashboard),
            ("image", self.nbd_uri.clone()),
            ("mount", self.mount.as_ref().map(|dir| dir.display().to_string())),
            ("s3", self.s3_endpoint.as_ref().map(with_console)),
        ];
        let mut text = String::new();
        for (part, place) in parts {
            let skipped = self.skipped.get(part).map(|reason| format!("skipped: {reason}"));
            text += &format!("{part:<10} {}\n", place.or(skipped).unwrap_or_default());
        }
        format!("{text}\nThings to try:\n\n    {}\n", self.suggestions().join("\n    "))
    }

    fn suggestions(&self) -> Vec<String> {
        let default = super::default_dir().and_then(|dir| dir.canonicalize().ok());
        let dir = match default.as_ref() == Some(&self.dir) {
            true => String::new(),
            false => format!(" --dir {}", shell_word(&self.dir)),
        };
        let path = missing_from_path().map(|dir| format!(" PATH={}:$PATH", shell_word(&dir)));
        let (credentials, path) = (shell_word(&self.credentials), path.unwrap_or_default());
        let mut lines = vec![
            format!("export NACRE_CLUSTER={credentials}{path}"),
            "nacre status".into(),
            "nacre osd tree".into(),
            format!("nacre dev kill osd.1{dir} && nacre status"),
            format!("nacre dev start osd.1{dir}"),
            format!(
                "nacre image bench {POOL}/{IMAGE} --rw randwrite --bs 4k --qd 32 --seconds 10    # overwrites it"
            ),
        ];
        if let Some(uri) = &self.nbd_uri {
            lines.extend([format!("nbdinfo '{uri}'"), format!("qemu-img info '{uri}'")]);
        }
        if let Some(mount) = &self.mount {
            lines.push(format!("echo hello > {}", shell_word(&mount.join("greeting"))));
        }
        if self.s3_endpoint.is_some() {
            let file = shell_word(&self.dir.join(s3::ENV_FILE));
            lines.push(format!(
                ". {file} && aws --endpoint-url $AWS_ENDPOINT_URL s3 mb s3://photos"
            ));
        }
        lines.push(format!("nacre dev down{dir}    # stops it; the data stays"));
        lines
    }
}
