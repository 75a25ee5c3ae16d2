//! What an engine asks, call by call. Root only: the mounts are real.

use crate::frontends::backend::Backend;
use nacre_docker::{Config, serve};
use nacre_node::{Attach, Call, Device, Devices, Mounts};
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

/// Uses stay until the engine ends them.
const KEPT: Duration = Duration::from_secs(1000);
/// Uses are dropped as soon as no container shows the volume.
const DROPPED: Duration = Duration::ZERO;

/// Devices as they are right after the machine's daemon was started: none is known yet.
struct Starting(Arc<dyn Devices>);

impl Devices for Starting {
    fn attach(&self, volume: &str, options: Attach) -> Call<'_, Device> {
        Devices::attach(&*self.0, volume, options)
    }

    fn detach(&self, volume: &str) -> Call<'_, ()> {
        Devices::detach(&*self.0, volume)
    }

    fn grow(&self, volume: &str) -> Call<'_, Device> {
        Devices::grow(&*self.0, volume)
    }

    fn list(&self) -> Call<'_, Vec<Device>> {
        Box::pin(async { Ok(Vec::new()) })
    }
}

/// A plugin that can be killed and started again.
struct Plugin {
    backend: Backend,
    use_age: Duration,
    /// Whether the daemon behind it has not found its devices yet.
    starting: bool,
    running: Option<(JoinHandle<()>, oneshot::Sender<()>)>,
}

impl Plugin {
    /// `None` where nobody may mount anything.
    async fn start(use_age: Duration) -> Option<Plugin> {
        if !rustix::process::geteuid().is_root() {
            eprintln!("skipped: only root can mount");
            return None;
        }
        let mut plugin =
            Plugin { backend: Backend::start(), use_age, starting: false, running: None };
        plugin.restart().await;
        Some(plugin)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.backend.path(name)
    }

    /// Ends the plugin as a crash does, and starts another one.
    async fn restart(&mut self) {
        if let Some((running, _)) = self.running.take() {
            running.abort();
            let _ = running.await;
        }
        let config = Config {
            socket: self.path("plugins/nacre.sock"),
            mounts: self.path("mounts"),
            ledger: self.path("uses.json"),
            use_age: self.use_age,
        };
        let volumes = self.backend.volumes.clone();
        let devices: Arc<dyn Devices> = match self.starting {
            true => Arc::new(Starting(self.backend.devices.clone())),
            false => self.backend.devices.clone(),
        };
        let mounts = Arc::new(Mounts::new(volumes.clone(), devices));
        let (stop, stopped) = oneshot::channel();
        let stopped = async { drop(stopped.await) };
        let running =
            tokio::spawn(async { serve(config, volumes, mounts, stopped).await.unwrap() });
        self.running = Some((running, stop));
        while UnixStream::connect(self.path("plugins/nacre.sock")).await.is_err() {
            tokio::task::yield_now().await;
        }
    }

    /// The answer with its status.
    async fn post(&self, call: &str, body: &str) -> (u16, Value) {
        let mut stream = UnixStream::connect(self.path("plugins/nacre.sock")).await.unwrap();
        let length = body.len();
        let head = format!(
            "POST /{call} HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n"
        );
        stream.write_all(head.as_bytes()).await.unwrap();
        // A request that is too long is refused before its end.
        let _ = stream.write_all(body.as_bytes()).await;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        let (head, body) = answer.split_once("\r\n\r\n").unwrap();
        (head.split(' ').nth(1).unwrap().parse().unwrap(), serde_json::from_str(body).unwrap())
    }

    async fn ask(&self, call: &str, asked: Value) -> Result<Value, String> {
        let begun = Instant::now();
        let answer = self.post(&format!("VolumeDriver.{call}"), &asked.to_string()).await;
        assert!(begun.elapsed() < Duration::from_secs(10), "{call} took {:?}", begun.elapsed());
        match answer {
            (200, answer) => Ok(answer),
            (500, answer) => Err(answer["Err"].as_str().unwrap().to_owned()),
            other => panic!("{call} {asked}: {other:?}"),
        }
    }

    async fn create(&self, name: &str) {
        self.ask("Create", json!({ "Name": name, "Opts": { "size": "64M" } })).await.unwrap();
    }

    async fn mount(&self, name: &str, id: &str) -> Result<PathBuf, String> {
        let answer = self.ask("Mount", json!({ "Name": name, "ID": id })).await?;
        Ok(answer["Mountpoint"].as_str().unwrap().into())
    }

    async fn unmount(&self, name: &str, id: &str) {
        self.ask("Unmount", json!({ "Name": name, "ID": id })).await.unwrap();
    }

    async fn status(&self, name: &str) -> Value {
        self.ask("Get", json!({ "Name": name })).await.unwrap()["Volume"]["Status"].clone()
    }
}

/// Whether another file system than the folder's is mounted on a path.
fn is_mounted(path: &Path) -> bool {
    let device = |path: &Path| fs::metadata(path).map(|meta| meta.dev()).ok();
    device(path).is_some_and(|there| Some(there) != device(path.parent().unwrap()))
}

/// What is left of a container when its engine was killed: a process that alone sees the volume.
struct Container(Child);

impl Container {
    fn start(volume: &Path, at: &Path) -> Container {
        fs::create_dir_all(at).unwrap();
        // Like a container, it sees nothing else that is mounted: it would keep that busy.
        let script = r#"mount --bind "$0" "$1"
            awk -v "at=$1" -v "below=$2/" 'index($5, below) == 1 && $5 != at { print $5 }' \
                /proc/self/mountinfo | sort -r | xargs -r -n 1 umount --lazy
            echo up; exec sleep 1000"#;
        let mut command = Command::new("unshare");
        let paths = [volume, at, &std::env::temp_dir()];
        command.args(["--mount", "sh", "-c", script]).args(paths).stdout(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let mut said = [0; 3];
        std::io::Read::read_exact(child.stdout.as_mut().unwrap(), &mut said).unwrap();
        Container(child)
    }
}

impl Drop for Container {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

#[tokio::test]
async fn a_volume_lives_from_create_to_remove() {
    let Some(plugin) = Plugin::start(KEPT).await else { return };
    assert_eq!(plugin.post("Plugin.Activate", "").await.1, json!({"Implements": ["VolumeDriver"]}));
    let scope = plugin.ask("Capabilities", json!({})).await.unwrap();
    assert_eq!(scope["Capabilities"]["Scope"], "global");

    let wanted = json!({ "Name": "db", "Opts": { "size": "320M", "fstype": "xfs" } });
    plugin.ask("Create", wanted.clone()).await.unwrap();
    plugin.ask("Create", wanted).await.unwrap();
    let other = json!({ "Name": "db", "Opts": { "size": "64M" } });
    let refusal = plugin.ask("Create", other).await.unwrap_err();
    assert!(refusal.contains("already"), "{refusal}");
    assert_eq!(plugin.status("db").await["size_bytes"], 320 << 20);

    let place = plugin.mount("db", "one").await.unwrap();
    assert_eq!(plugin.mount("db", "one").await.unwrap(), place);
    assert_eq!(plugin.mount("db", "two").await.unwrap(), place);
    assert!(is_mounted(&place));
    fs::write(place.join("file"), "kept").unwrap();
    assert_eq!(plugin.status("db").await["uses"], 2);
    let path = plugin.ask("Path", json!({ "Name": "db" })).await.unwrap();
    assert_eq!(path["Mountpoint"], place.to_str().unwrap());

    plugin.unmount("db", "nobody").await;
    plugin.unmount("db", "one").await;
    assert!(is_mounted(&place), "it has a use left");
    plugin.unmount("db", "two").await;
    assert!(!place.exists(), "an engine that takes it for mounted must not find a folder");
    let from = json!({ "Name": "copy", "Opts": { "from": "db" } });
    plugin.ask("Create", from).await.unwrap();
    let copy = plugin.mount("copy", "one").await.unwrap();
    assert_eq!(fs::read(copy.join("file")).unwrap(), b"kept");
    plugin.unmount("copy", "one").await;

    plugin.ask("Remove", json!({ "Name": "db" })).await.unwrap();
    plugin.ask("Remove", json!({ "Name": "db" })).await.unwrap();
    let volumes = plugin.ask("List", json!({})).await.unwrap();
    assert_eq!(volumes, json!({ "Volumes": [{ "Name": "copy", "Mountpoint": "" }] }));
    let refusal = plugin.ask("Get", json!({ "Name": "db" })).await.unwrap_err();
    assert_eq!(refusal, "there is no volume 'db'");
}

#[tokio::test]
async fn what_is_wrong_is_refused_and_said() {
    let Some(plugin) = Plugin::start(KEPT).await else { return };
    plugin.create("db").await;
    for (call, asked, said) in [
        ("Create", json!({ "Name": "a", "Opts": { "sise": "1G" } }), "did you mean 'size'"),
        ("Create", json!({ "Name": "a", "Opts": { "from": "b" } }), "no volume 'b'"),
        ("Create", json!({ "Name": "a", "Opts": { "from": "db@x" } }), "no snapshot 'x'"),
        ("Create", json!({ "Name": "../a" }), "not a valid volume name"),
        ("Create", json!({ "Name": "" }), "not a valid volume name"),
        ("Mount", json!({ "Name": "db" }), "needs an ID"),
        ("Mount", json!({ "Name": "a", "ID": "x" }), "no volume 'a'"),
        ("Get", json!({ "Name": "a" }), "no volume 'a'"),
        ("Get", json!({ "Name": 7 }), "invalid request body"),
    ] {
        let refusal = plugin.ask(call, asked.clone()).await.unwrap_err();
        assert!(refusal.contains(said), "{call} {asked}: {refusal}");
    }
    assert_eq!(plugin.post("VolumeDriver.Explode", "{}").await.0, 404);
    assert_eq!(plugin.post("VolumeDriver.Get", &"x".repeat(100_000)).await.0, 413);
}

#[tokio::test]
async fn a_use_ends_with_its_container_though_its_engine_never_says_so() {
    let Some(mut plugin) = Plugin::start(KEPT).await else { return };
    plugin.create("db").await;
    let place = plugin.mount("db", "lost").await.unwrap();
    let container = Container::start(&place, &plugin.path("data"));
    plugin.use_age = DROPPED;
    plugin.restart().await;
    let refusal = plugin.ask("Remove", json!({ "Name": "db" })).await.unwrap_err();
    assert!(refusal.contains(&format!("(pid {})", container.0.id())), "{refusal}");
    assert!(is_mounted(&place));
    assert_eq!(plugin.status("db").await["uses"], 1);

    // Even while the machine's daemon is starting.
    plugin.starting = true;
    plugin.restart().await;
    let refusal = plugin.ask("Remove", json!({ "Name": "db" })).await.unwrap_err();
    assert!(refusal.contains(&format!("(pid {})", container.0.id())), "{refusal}");
    assert!(is_mounted(&place));
    plugin.starting = false;

    // Even if the file that keeps the uses is lost.
    fs::remove_file(plugin.path("uses.json")).unwrap();
    plugin.restart().await;
    let refusal = plugin.ask("Remove", json!({ "Name": "db" })).await.unwrap_err();
    assert!(refusal.contains(&format!("(pid {})", container.0.id())), "{refusal}");

    drop(container);
    plugin.ask("Remove", json!({ "Name": "db" })).await.unwrap();
    assert!(!place.exists());
}

#[tokio::test]
async fn a_use_that_is_young_is_kept_through_restarts() {
    let Some(mut plugin) = Plugin::start(KEPT).await else { return };
    plugin.create("db").await;
    let place = plugin.mount("db", "starting").await.unwrap();
    plugin.restart().await;
    let refusal = plugin.ask("Remove", json!({ "Name": "db" })).await.unwrap_err();
    assert!(refusal.contains("a container that is starting"), "{refusal}");
    assert_eq!(plugin.mount("db", "starting").await.unwrap(), place);
    plugin.unmount("db", "starting").await;
    plugin.ask("Remove", json!({ "Name": "db" })).await.unwrap();
}

#[tokio::test]
async fn an_absent_cluster_makes_nobody_wait_and_no_volume_unknown() {
    let Some(mut plugin) = Plugin::start(KEPT).await else { return };
    for name in ["idle", "used"] {
        plugin.create(name).await;
    }
    let place = plugin.mount("used", "one").await.unwrap();
    let container = Container::start(&place, &plugin.path("data"));
    plugin.backend.silence(true);

    let begun = Instant::now();
    let volumes = plugin.ask("List", json!({})).await.unwrap();
    assert!(begun.elapsed() < Duration::from_millis(500), "{:?}", begun.elapsed());
    assert_eq!(volumes["Volumes"].as_array().unwrap().len(), 2);
    assert_eq!(plugin.mount("used", "two").await.unwrap(), place);
    assert_eq!(plugin.status("used").await["health"], "the cluster does not answer");

    plugin.restart().await;
    assert_eq!(plugin.status("used").await["uses"], 2, "known without the cluster");
    assert_eq!(plugin.mount("used", "three").await.unwrap(), place);
    assert_eq!(plugin.status("idle").await["health"], "the cluster does not answer");

    plugin.backend.silence(false);
    assert!(is_mounted(&plugin.mount("idle", "one").await.unwrap()));
    drop(container);
}
