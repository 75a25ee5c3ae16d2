//! The real volume backend in this process, on a namespace of a cluster that all tests share.

use nacre_client::Cluster as Client;
use nacre_node::keeper::{Keeper, keep};
use nacre_node::{Config, Devices as _, Local, Mounts, Node};
use nacre_runtime::driver::{block_on, connect};
use nacre_runtime::tls::Credentials;
use nacre_tests::cluster::{Cluster, alone};
use nacre_tests::node::unmount_below;
use nacre_tests::tool::nacre;
use nacre_volumes::disks::ImageDisks;
use nacre_volumes::served_image::Writers;
use nacre_volumes::volumes::{Catalogue, ClusterVolumes};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::rc::Rc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, mpsc};
use std::time::Duration;
use tokio::sync::oneshot;

/// For anything that must happen, on a busy machine.
pub const TIMEOUT: Duration = Duration::from_secs(120);

/// A static is never dropped. The child stops the cluster when this process ends, however it ends.
static SHARED: LazyLock<(Cluster, Child)> = LazyLock::new(|| {
    let cluster = Cluster::up(&["--size", "1G"]).unwrap();
    let reaper = Command::new("sh")
        .args(["-c", r#"read -r _; "$0" dev down --dir "$1" && rm -rf "$2""#])
        .args([nacre(), cluster.dir(), cluster.path("")])
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn();
    cluster.nacre(&["pool", "create", "rbd"]).unwrap();
    (cluster, reaper.unwrap())
});

pub struct Backend {
    pub volumes: Arc<ClusterVolumes>,
    pub devices: Arc<Local<Node>>,
    /// `POOL/NAMESPACE`.
    pub pool: String,
    /// A credential for that namespace only.
    pub credential: PathBuf,
    silence: Mutex<Option<mpsc::Sender<()>>>,
    /// The clients' threads end when these are dropped.
    _threads: [oneshot::Sender<()>; 2],
    files: tempfile::TempDir,
    /// A container's mount namespace starts as a copy of all mounts, and keeps other tests' busy.
    _alone: MutexGuard<'static, ()>,
}

/// Runs a client on a thread of its own, and returns what `build` creates there.
fn client_thread<T: Send + 'static>(
    credentials: &Credentials,
    pool: &str,
    build: impl FnOnce(Rc<Catalogue>) -> T + Send + 'static,
) -> (T, oneshot::Sender<()>) {
    let (credentials, pool) = (credentials.clone(), pool.to_owned());
    let ((built, result), (stop, stopped)) = (mpsc::channel(), oneshot::channel::<()>());
    std::thread::spawn(move || {
        block_on(async {
            let connection = connect(credentials, TIMEOUT).await.unwrap();
            let cluster: Client = connection.cluster();
            built.send(build(Rc::new(Catalogue { cluster, pool }))).unwrap();
            let _ = stopped.await;
            connection.shutdown().await;
        })
    });
    (result.recv().unwrap(), stop)
}

fn start_keeper(socket: &Path) {
    let (socket, (ready, listens)) = (socket.to_owned(), mpsc::channel());
    std::thread::spawn(move || keep(&socket, || ready.send(()).unwrap()));
    listens.recv().unwrap();
}

impl Backend {
    pub fn start() -> Backend {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let _alone = alone();
        let (cluster, name) = (&SHARED.0, format!("t{}", NEXT.fetch_add(1, Ordering::Relaxed)));
        let (pool, credential) = (format!("rbd/{name}"), cluster.path(&format!("{name}.nacre")));
        cluster.nacre(&["image", "namespace", "create", &pool]).unwrap();
        let (entity, osd) =
            (format!("client.{name}"), format!("osd=allow rwx pool=rbd namespace={name}"));
        let file = credential.to_str().unwrap();
        let issue = ["auth", "get", &entity, "--cap", "mon=allow r", "--cap", &osd, "-o", file];
        cluster.nacre(&issue).unwrap();
        let credentials = Credentials::load(&credential).unwrap();

        let files = tempfile::tempdir().unwrap();
        let root = files.path().canonicalize().unwrap();
        start_keeper(&root.join("keep.sock"));
        let (volumes, first) = client_thread(&credentials, &pool, Local::new);
        let own = credentials.clone();
        let (devices, second) = client_thread(&credentials, &pool, move |images| {
            let writers = Writers::new(own, TIMEOUT, "node serve", None);
            let (keeper, found) = Keeper::connect(&root.join("keep.sock")).unwrap();
            let config =
                Config { folder: root.join("devices"), names: root.join("names"), driver: None };
            let disks = Rc::new(ImageDisks { images, writers });
            Local::new(Node::start(config, disks, keeper, found).unwrap())
        });
        Backend {
            volumes: Arc::new(ClusterVolumes(volumes)),
            devices: Arc::new(devices),
            pool,
            credential,
            silence: Mutex::default(),
            _threads: [first, second],
            files,
            _alone,
        }
    }

    /// A path in the test's own directory. What is mounted there is unmounted at the end.
    pub fn path(&self, name: &str) -> PathBuf {
        self.files.path().canonicalize().unwrap().join(name)
    }

    pub fn mounts(&self) -> Mounts {
        Mounts::new(self.volumes.clone(), self.devices.clone()).with_timeout(TIMEOUT)
    }

    /// Freezes or thaws the client behind `volumes`: for this test alone, the cluster is silent.
    pub fn silence(&self, silent: bool) {
        let (thaw, thawed) = mpsc::channel::<()>();
        *self.silence.lock().unwrap() = silent.then_some(thaw);
        let (frozen, is_frozen) = mpsc::channel();
        drop(self.volumes.0.call(move |_| {
            frozen.send(()).unwrap();
            let _ = thawed.recv();
            std::future::ready(Ok(()))
        }));
        is_frozen.recv().unwrap();
    }
}

impl Drop for Backend {
    fn drop(&mut self) {
        self.silence.lock().unwrap().take();
        let detach = async {
            for device in self.devices.list().await.unwrap_or_default() {
                let _ = self.devices.force_detach(&device.volume).await;
            }
        };
        // This thread may be running a test's executor.
        std::thread::scope(|scope| {
            scope.spawn(|| block_on(detach));
        });
        unmount_below(&self.path(""));
    }
}
