//! `nacre support-bundle`: collectors run in threads and send text files to the one writer, which
//! redacts every file. A collector that hangs, on the network or on a disk, is abandoned.

use super::{cluster, host};
use anyhow::{Context as _, ensure};
use clap::Args;
use flate2::Compression;
use flate2::write::GzEncoder;
use nacre_admin::redact::redact;
use nacre_admin::text::{human_bytes, printable, utc};
use nacre_console::{Context, output};
use nacre_net::clock::Clock;
use nacre_net::host::host_name;
use serde_json::json;
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::{Duration, Instant};

/// One request gets this share of `--timeout`: several that time out can follow each other.
const STEPS: u32 = 5;

#[derive(Args)]
pub struct BundleArgs {
    /// File to create. Default: nacre-support-DATE-TIME.tar.gz.
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
    /// Directory that contains this host's daemons. Default: /var/lib/nacre, or that of the
    /// development cluster in use.
    #[arg(long, value_name = "D")]
    dir: Option<PathBuf>,
}

enum Item {
    File(String),
    Failed(String),
    /// A collector has ended.
    Finished,
}

/// Where a collector puts its files.
pub(super) struct Sink(Sender<(String, Item)>);

impl Sink {
    /// Adds a file, or lists it as missing.
    pub fn add(&self, name: &str, content: anyhow::Result<String>) {
        self.send(
            name,
            content.map_or_else(|error| Item::Failed(nacre_console::sentence(&error)), Item::File),
        );
    }

    /// Lists a file as missing unless it is added in time.
    pub fn announce(&self, name: &str) {
        self.send(name, Item::Failed("not finished in time: raise --timeout".into()));
    }

    fn send(&self, name: &str, item: Item) {
        // After the deadline there is no receiver.
        let _ = self.0.send((name.into(), item));
    }

    fn spawn(
        &self,
        name: &'static str,
        collect: impl FnOnce(&Sink) -> anyhow::Result<()> + Send + 'static,
    ) {
        self.announce(name);
        let sink = Sink(self.0.clone());
        std::thread::spawn(move || match collect(&sink) {
            Ok(()) => sink.send(name, Item::Finished),
            Err(error) => sink.add(name, Err(error)),
        });
    }
}

/// Why each file is missing, by its name.
type Missing = BTreeMap<String, String>;

impl BundleArgs {
    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        let now_ms = Clock::start().wall_ms();
        let name =
            format!("nacre-support-{}", utc(now_ms).replace(['-', ':'], "").replace(' ', "-"));
        let path = self.output.unwrap_or_else(|| format!("{name}.tar.gz").into());
        ensure!(path != Path::new("-"), "a bundle cannot go to stdout: give a file name");
        ensure!(!path.exists(), "{} exists: choose another file with --output", path.display());
        if let Some(dir) = &self.dir {
            ensure!(dir.is_dir(), "{} is not a directory", dir.display());
        }
        let unwritable = || format!("cannot write {}", path.display());
        let file = tempfile::NamedTempFile::new_in(path.parent().unwrap_or(Path::new(".")))
            .with_context(unwritable)?;
        let items =
            collect(context, self.dir.unwrap_or_else(|| nacre_console::daemons_dir(context)));
        let missing = write(file.as_file(), &name, now_ms, &items, context.timeout)
            .with_context(unwritable)?;
        let bytes = file.persist_noclobber(&path).with_context(unwritable)?.metadata()?.len();
        let json = json!({"path": path.to_string_lossy(), "bytes": bytes, "missing": missing});
        output::print(context.format, &json, |_| {
            format!(
                "{}Wrote {} ({}).\nIt contains names and addresses: read it before you share it.",
                list(&missing),
                path.display(),
                human_bytes(bytes)
            )
        });
        Ok(())
    }
}

fn collect(context: &Context, dir: PathBuf) -> Receiver<(String, Item)> {
    let (sender, receiver) = mpsc::channel();
    let (sink, file, wait) = (Sink(sender), context.credential_file(), context.timeout / STEPS);
    let logs_dir = dir.clone();
    sink.spawn("cluster", move |sink| cluster::collect(sink, &file?, wait));
    sink.spawn("host", host::system);
    sink.spawn("host/daemons", move |sink| host::daemons(sink, logs_dir));
    sink.spawn("host/crashes", move |sink| host::crashes(sink, &dir));
    receiver
}

fn list(missing: &Missing) -> String {
    missing
        .iter()
        .map(|(name, why)| format!("missing: {name}: {}\n", printable(why, 300)))
        .collect()
}

fn write(
    file: &File,
    root: &str,
    now_ms: u64,
    items: &Receiver<(String, Item)>,
    timeout: Duration,
) -> io::Result<Missing> {
    let mut archive = tar::Builder::new(GzEncoder::new(file, Compression::default()));
    let mut append = |name: &str, text: &str| {
        let text = output::harmless(&redact(text));
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len() as u64);
        header.set_mode(0o600);
        header.set_mtime(now_ms / 1000);
        archive.append_data(&mut header, format!("{root}/{name}"), text.as_bytes())
    };
    let (mut missing, deadline) = (Missing::new(), Instant::now() + timeout);
    while let Ok((name, item)) =
        items.recv_timeout(deadline.saturating_duration_since(Instant::now()))
    {
        missing.remove(&name);
        match item {
            Item::File(text) => append(&name, &text)?,
            Item::Failed(why) => drop(missing.insert(name, redact(&why))),
            Item::Finished => {}
        }
    }
    let readme = format!(
        "Support bundle by nacre {}, collected on {} at {} UTC.\n\n\
         cluster/  the monitors' maps and logs; source.txt says how current they are\n\
         explain/  the causes of the findings\n\
         daemons/  what each monitor and OSD says about itself\n\
         host/     logs, crash reports, kernel and disks of this host only\n\n{}",
        env!("CARGO_PKG_VERSION"),
        host_name(),
        utc(now_ms),
        list(&missing),
    );
    append("README.txt", &readme)?;
    archive.into_inner()?.finish()?.sync_all()?;
    Ok(missing)
}
