//! `nacre ceph-libs`: makes one process, or the whole machine, load Nacre's libraries for Ceph's.

mod apparmor;
mod cxx;
mod machine;

use anyhow::{Context as _, ensure};
use clap::Subcommand;
use nacre_console::{Context, output};
use std::env;
use std::ffi::OsString;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

const PACKAGED: &str = "/usr/lib/nacre/ceph";
const LIBRARIES: [&str; 3] = ["librados.so.2", "librbd.so.1", "libcephfs.so.2"];

#[derive(Subcommand)]
pub enum LibsCommand {
    /// Make every program on this machine use Nacre instead of Ceph, from its next start.
    ///
    /// The loader then prefers Nacre's librados, librbd and libcephfs. `ceph`, `rbd` and `rados`
    /// become Nacre's, and on Debian Ceph's own get the suffix `.ceph`. AppArmor lets libvirt's
    /// guests use the libraries.
    Enable {
        /// Go on without asking, although installed programs need Ceph's C++ interface.
        #[arg(long)]
        yes: bool,
    },
    /// Undo `enable`. Running programs keep the libraries that they have loaded.
    Disable,
    /// Show which libraries programs load, and which programs need Ceph's own.
    Status,
    /// Run one command with Nacre's libraries, and with its `ceph`, `rbd` and `rados`.
    ///
    /// They are in the directory that NACRE_CEPH_LIBS names, or else in `ceph` beside this program,
    /// or else in /usr/lib/nacre/ceph.
    Run {
        /// Program and its arguments.
        #[arg(required = true, trailing_var_arg = true)]
        command: Vec<OsString>,
    },
}

impl LibsCommand {
    pub fn run(self, context: &Context) -> anyhow::Result<()> {
        let is_root = rustix::process::geteuid().is_root();
        match self {
            LibsCommand::Run { command } => return run(context, &command),
            LibsCommand::Status => {}
            _ if !is_root => anyhow::bail!("only root can switch this machine: run this as root"),
            LibsCommand::Disable => machine::disable()?,
            LibsCommand::Enable { yes } => {
                let (directory, broken) = (directory()?, cxx::users(&machine::loader_cache()?));
                if !broken.is_empty() && machine::enabled()?.is_none() && !yes {
                    eprint!("{}", cxx::notice(&broken));
                    output::confirm("Switch this machine from Ceph to Nacre?", false)?;
                }
                machine::enable(&directory)?;
            }
        }
        status(context)
    }
}

fn directory() -> anyhow::Result<PathBuf> {
    let is_whole = |path: &Path| {
        LIBRARIES.iter().chain(&["libnacre_ceph.so"]).all(|name| path.join(name).exists())
    };
    let named = env::var_os("NACRE_CEPH_LIBS").filter(|it| !it.is_empty()).map(PathBuf::from);
    let beside = Some(env::current_exe()?.with_file_name("ceph")).filter(|it| is_whole(it));
    let path = named.or(beside).unwrap_or(PACKAGED.into());
    ensure!(
        is_whole(&path),
        "Nacre's libraries are not in {}: install the package nacre-ceph-libs, or set NACRE_CEPH_LIBS",
        path.display()
    );
    Ok(path.canonicalize()?)
}

fn run(context: &Context, words: &[OsString]) -> anyhow::Result<()> {
    let (directory, mut command) = (directory()?, Command::new(&words[0]));
    for (name, default) in [("LD_LIBRARY_PATH", ""), ("PATH", machine::SYSTEM_PATH)] {
        let old = env::var_os(name).unwrap_or(default.into());
        // An empty entry would stand for the working directory.
        let old = env::split_paths(&old).filter(|path| !path.as_os_str().is_empty());
        command.env(name, env::join_paths([directory.clone()].into_iter().chain(old))?);
    }
    if let Some(file) = &context.cluster {
        command.env("NACRE_CLUSTER", std::path::absolute(file)?);
    }
    Err(command.args(&words[1..]).exec())
        .with_context(|| format!("cannot run {}", words[0].display()))
}

fn status(context: &Context) -> anyhow::Result<()> {
    let (enabled, cache) = (machine::enabled()?, machine::loader_cache()?);
    let broken = cxx::users(&cache);
    let mut text = format!(
        "Nacre's libraries are {} on this machine.\n",
        if enabled.is_some() { "enabled" } else { "disabled" }
    );
    let mut json = serde_json::json!({
        "enabled": enabled.is_some(),
        "directory": enabled.or(directory().ok()).map(|it| it.display().to_string()),
        "incompatible": broken,
    });
    for name in LIBRARIES {
        let path = cache.get(name).map(String::as_str);
        text += &format!("  {name:16}{}\n", path.unwrap_or("not found"));
        json["libraries"][name] = path.into();
    }
    text.extend((!broken.is_empty()).then(|| cxx::notice(&broken)));
    output::print(context.format, &json, |_| text);
    Ok(())
}
