//! Where things lie in a dev cluster's directory, and what the cluster was made of.

use anyhow::Context as _;
use nacre_os::file::{Access, replace};
use nacre_process::background::{DaemonName, Folder};
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::path::{Path, PathBuf};

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DevConfig {
    pub fsid: String,
    pub osds: u32,
    pub mons: Vec<String>,
    pub size_bytes: u64,
    /// OSDs formatted so far, so that an interrupted `dev up` goes on where it was.
    pub formatted: Vec<u32>,
    /// Metadata servers made so far.
    #[serde(default)]
    pub servers: Vec<String>,
}

/// A dev cluster's directory, absolute, with its configuration.
#[derive(Clone, Debug)]
pub struct Layout {
    pub root: PathBuf,
    pub config: DevConfig,
}

const CONFIG: &str = "dev.json";

impl Layout {
    pub fn open(dir: &Path) -> anyhow::Result<Layout> {
        let exists = dir.join(CONFIG).exists();
        anyhow::ensure!(
            exists,
            "{} contains no dev cluster: create one with 'nacre dev up --dir', or name another directory with --dir",
            dir.display()
        );
        let root = dir.canonicalize().with_context(|| format!("cannot open {}", dir.display()))?;
        let path = root.join(CONFIG);
        let text =
            std::fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
        let config = serde_json::from_slice(&text)
            .with_context(|| format!("{} is damaged", path.display()))?;
        Ok(Layout { root, config })
    }

    /// Writes the configuration, whole or not at all.
    pub fn save(&self) -> anyhow::Result<()> {
        let path = self.root.join(CONFIG);
        replace(&path, &serde_json::to_vec_pretty(&self.config)?, Access::Umask)
            .with_context(|| format!("cannot write {}", path.display()))
    }

    /// Held while daemons are started or stopped, so that two commands do not do it at once.
    pub fn lock(&self) -> anyhow::Result<File> {
        let path = self.root.join("dev.lock");
        let file =
            File::create(&path).with_context(|| format!("cannot create {}", path.display()))?;
        file.try_lock().with_context(|| {
            format!(
                "another 'nacre dev' command is using {}; wait for it to finish",
                self.root.display()
            )
        })?;
        Ok(file)
    }

    pub fn admin(&self) -> PathBuf {
        self.root.join("admin.nacre")
    }

    pub fn folder(&self) -> Folder {
        Folder(self.root.clone())
    }

    pub fn mons(&self) -> Vec<DaemonName> {
        self.config.mons.iter().cloned().map(DaemonName::Mon).collect()
    }

    pub fn osds(&self) -> Vec<DaemonName> {
        self.config.formatted.iter().copied().map(DaemonName::Osd).collect()
    }

    pub fn servers(&self) -> Vec<DaemonName> {
        self.config.servers.iter().cloned().map(DaemonName::Mds).collect()
    }

    pub fn daemons(&self) -> Vec<DaemonName> {
        [self.mons(), self.osds(), self.servers()].concat()
    }

    /// Adds an OSD that `nacre osd format` has created in this directory.
    pub fn adopt(&mut self, daemon: &DaemonName) -> anyhow::Result<()> {
        if let DaemonName::Osd(id) = daemon
            && !self.config.formatted.contains(id)
            && self.root.join(daemon.to_string()).join("osd.toml").exists()
        {
            self.config.formatted.push(*id);
            self.save()?;
        }
        Ok(())
    }

    pub fn check_daemon(&self, daemon: &DaemonName) -> anyhow::Result<()> {
        let known = self.daemons();
        let names: Vec<String> = known.iter().map(DaemonName::to_string).collect();
        anyhow::ensure!(
            known.contains(daemon),
            "there is no {daemon} here, only {}",
            names.join(", ")
        );
        Ok(())
    }
}
