//! A file system in memory, mounted for real: what the tests of this crate talk to the kernel
//! about.
//!
//! ```text
//! fuse-memory mount PATH [private] [invalidates] [acls] [idmapped]
//! fuse-memory unmount PATH  by force
//! fuse-memory lock FILE     takes a lock of fcntl(2), says `locked`, keeps it until it is killed
//! fuse-memory look FILE     handles SIGUSR1, says `ready`, then what stat(2) says
//! ```
//!
//! The first says `ready` once it is mounted, then answers lines with lines:
//!
//! | line | does |
//! |---|---|
//! | `stall OPERATION...` | those wait from now on, until the next `stall` |
//! | `waiting NUMBER` | answered when so many do, or wait for locks |
//! | `inval NODE` | has the kernel drop the pages of a file; answered when it has |
//! | `inval-attributes NODE` | the same for its attributes, on the serving thread |
//! | `write-below NODE OFFSET TEXT` | changes a file behind the kernel's back |
//! | `rename-below NODE FROM TO` | changes a name behind the kernel's back, and says so |
//! | `count WHAT` | `nodes`, or how often an operation has come |
//! | `stop` | ends serving, but holds the mount; `serve` goes on as a successor would |

#[path = "memory/content.rs"]
mod content;
#[path = "memory/files.rs"]
mod files;
#[path = "memory/locks.rs"]
mod locks;
#[path = "memory/tree.rs"]
mod tree;

use files::Memory;
use nacre_fuse::protocol::ROOT;
use nacre_fuse::{
    Ended, Features, Invalidator, MountOptions, Notifier, Options, Unmount, mount, serve, unmount,
};
use std::io::BufRead as _;
use std::os::fd::AsFd as _;
use std::path::Path;
use std::rc::Rc;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, watch};

fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    match words[..] {
        ["mount", path, ref options @ ..] => {
            tokio::task::LocalSet::new().block_on(&runtime, run(Path::new(path), options));
        }
        ["unmount", path] => unmount(Path::new(path), Unmount::Force).unwrap(),
        ["lock", file] => {
            let file = std::fs::File::options().write(true).open(file).unwrap();
            rustix::fs::fcntl_lock(&file, rustix::fs::FlockOperation::LockExclusive).unwrap();
            println!("locked");
            runtime.block_on(std::future::pending::<()>());
        }
        ["look", file] => runtime.block_on(async {
            let _handled = signal(SignalKind::user_defined1()).unwrap();
            println!("ready");
            println!("{:?}", std::fs::metadata(file).map(|file| file.len()));
        }),
        _ => panic!("fuse-memory mount|unmount|lock|look PATH"),
    }
}

async fn run(path: &Path, words: &[&str]) {
    let options = MountOptions {
        source: "memory".into(),
        allow_other: !words.contains(&"private"),
        no_suid: false,
        no_devices: false,
        ..MountOptions::default()
    };
    let device = mount(path, &options).unwrap_or_else(|error| {
        eprintln!("{error}");
        std::process::exit(1)
    });
    let features = Features {
        acls: words.contains(&"acls"),
        idmapped: words.contains(&"idmapped"),
        invalidates: words.contains(&"invalidates"),
        by_handle: true,
    };
    let notifier = Notifier::new(device.as_fd()).expect("a notifier");
    let invalidator =
        Invalidator::new(device.as_fd(), notifier.clone(), ROOT).expect("a descriptor");
    let files = Rc::new(Memory::new(features));
    let served = watch::Sender::new(true);
    let mut is_served = served.subscribe();
    tokio::task::spawn_local(obey(Rc::clone(&files), notifier, invalidator, served));
    let mut options = Options::default();
    loop {
        let device = device.try_clone().expect("a second descriptor");
        let stopped = async {
            let _ = is_served.wait_for(|served| !served).await;
        };
        let ended = serve(device, Rc::clone(&files), options, stopped).await;
        println!("{ended:?}");
        if !matches!(ended, Ok(Ended::Stopped)) {
            return;
        }
        let _ = is_served.wait_for(|served| *served).await;
        options.taken_over = true;
    }
}

async fn obey(
    files: Rc<Memory>,
    notifier: Notifier,
    invalidator: Option<Invalidator>,
    served: watch::Sender<bool>,
) {
    let (sender, mut lines) = mpsc::unbounded_channel();
    std::thread::spawn(move || {
        for line in std::io::stdin().lock().lines().map_while(Result::ok) {
            let _ = sender.send(line);
        }
    });
    println!("ready");
    while let Some(line) = lines.recv().await {
        let words: Vec<&str> = line.split(' ').collect();
        let number = |at: usize| words[at].parse::<u64>().expect("a number");
        match words[0] {
            "stall" => files.stall(words[1..].iter().map(|word| (*word).to_owned()).collect()),
            "waiting" => files.until_wait(number(1)).await,
            "count" => {
                println!("{}", files.count(words[1]));
                continue;
            }
            "inval" => {
                let (notifier, node) = (notifier.clone(), number(1));
                tokio::task::spawn_local(async move {
                    let answer = notifier.inval_inode(node, 0, 0).await;
                    println!("inval {answer:?}");
                });
                continue;
            }
            "inval-attributes" => {
                if let Some(invalidator) = &invalidator {
                    invalidator.invalidate_attributes(&[number(1)]).expect("the kernel accepts it");
                }
            }
            "rename-below" => {
                files.rename_below(number(1), words[2], words[3]);
                for name in &words[2..] {
                    notifier.inval_entry(number(1), name.as_bytes()).await.expect("it is told");
                }
                notifier.inval_attributes(number(1)).await.expect("it is told");
            }
            "write-below" => files.write_below(number(1), number(2), words[3]),
            "stop" => drop(served.send_replace(false)),
            "serve" => drop(served.send_replace(true)),
            other => panic!("unknown: {other}"),
        }
        println!("done");
    }
}
