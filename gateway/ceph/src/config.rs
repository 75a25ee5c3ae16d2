//! The settings of one client, from `ceph.conf`, arguments, the environment and calls.

mod credentials;
mod file;
mod key;
mod settings;

pub use key::{key_of, keyring_of};
pub use settings::{boolean, check, normalized};

use crate::{Error, Result};
use std::collections::BTreeMap;
use std::time::Duration;

#[derive(Clone, Default)]
pub struct Config {
    /// Such as `client.libvirt`, if the program has given one.
    name: Option<String>,
    cluster: Option<String>,
    /// The file that the environment's arguments name.
    conf: Option<String>,
    from_file: BTreeMap<String, String>,
    /// These take precedence, whenever the file is read.
    overrides: BTreeMap<String, String>,
    /// Why the last file was refused. QEMU ignores that error, so connecting returns it again.
    refusal: Option<Error>,
}

impl Config {
    pub fn new(cluster: Option<String>, name: Option<String>) -> Config {
        Config { cluster: cluster.filter(|name| !name.is_empty()), name, ..Config::default() }
    }

    pub fn name(&self) -> &str {
        self.name.as_deref().unwrap_or("client.admin")
    }

    fn id(&self) -> &str {
        self.name().split_once('.').map_or("", |(_, id)| id)
    }

    /// Replaces Ceph's metavariables.
    fn expand(&self, text: &str) -> String {
        let (home, host) =
            (std::env::var("HOME").unwrap_or_default(), nacre_net::host::host_name());
        let cluster = self.cluster.as_deref().unwrap_or("ceph");
        let variables = [
            ("cluster", cluster),
            ("name", self.name()),
            ("id", self.id()),
            ("type", "client"),
            ("home", &home),
            ("host", &host),
        ];
        variables.iter().fold(text.into(), |text: String, (name, value)| {
            text.replace(&format!("${name}"), value).replace(&format!("${{{name}}}"), value)
        })
    }

    /// `ENOENT` for an unknown name, `EINVAL` for a bad value, and `ENOTSUP` for an unsupported one.
    pub fn set(&mut self, name: &str, value: &str) -> Result<()> {
        let name = normalized(name);
        let value = check(&name, value)?;
        self.overrides.insert(name, value);
        Ok(())
    }

    /// The value or its default. `ENOENT` for an unknown name.
    pub fn get(&self, name: &str) -> Result<String> {
        let name = normalized(name);
        let set = self.overrides.get(&name).or(self.from_file.get(&name));
        Ok(self.expand(set.map_or_else(|| settings::default(&name), |value| Ok(value.as_str()))?))
    }

    /// Like [`Config::get`], for a name that the table has.
    pub fn text(&self, name: &str) -> String {
        self.get(name).unwrap_or_default()
    }

    pub fn flag(&self, name: &str) -> bool {
        self.text(name) == "true"
    }

    pub fn number(&self, name: &str) -> u64 {
        self.text(name).parse().unwrap_or(0)
    }

    /// `None` stands for 0, which means no limit.
    pub fn timeout(&self, name: &str) -> Option<Duration> {
        Duration::try_from_secs_f64(self.text(name).parse().ok()?).ok().filter(|it| !it.is_zero())
    }

    /// The names of all settings that have an effect.
    pub fn names() -> impl Iterator<Item = &'static str> {
        settings::HONORED.iter().map(|(name, ..)| *name)
    }

    /// Reads the first of a list of files that exists. Without a list, having no file is no error.
    pub fn read_file(&mut self, paths: Option<&str>) -> Result<()> {
        self.read(paths, false)
    }

    /// Like [`Config::read_file`], but `NAME.conf` names the cluster, and so the default keyrings.
    /// File servers do not use this, because they have a file for each share.
    pub fn read_cluster_file(&mut self, paths: Option<&str>) -> Result<()> {
        self.read(paths, true)
    }

    fn read(&mut self, paths: Option<&str>, names_cluster: bool) -> Result<()> {
        self.parse_env(None)?;
        let given = paths.filter(|it| !it.is_empty()).map(String::from);
        let given = given.or(self.conf.clone()).or_else(|| std::env::var("CEPH_CONF").ok());
        let default = "/etc/ceph/$cluster.conf,$home/.ceph/$cluster.conf,$cluster.conf";
        match (file::read_first(&self.expand(given.as_deref().unwrap_or(default)))?, given) {
            (Some((path, text)), _) if file::is_credential(&text) => {
                self.from_file.insert("keyring".into(), path);
            }
            (Some((path, text)), _) => {
                let stem = path.rsplit('/').next().and_then(|name| name.strip_suffix(".conf"));
                self.cluster =
                    self.cluster.take().or(stem.filter(|_| names_cluster).map(String::from));
                let at = |error: Error| Error::new(error.errno, format!("{path}: {error}"));
                let pairs = file::parse(&text, &["global", "client", self.name()]).map_err(at);
                self.refusal = pairs.as_ref().err().cloned();
                let mut result = Ok(());
                for (name, value) in pairs? {
                    match check(&name, &value).map_err(at) {
                        Ok(value) => drop(self.from_file.insert(name, value)),
                        Err(error) if error.errno == libc::ENOENT => {
                            crate::warn_once(&error.message);
                        }
                        // The settings of file systems do not concern QEMU.
                        Err(error) if name.starts_with("client_") || name.starts_with("fuse_") => {
                            result = Err(error);
                        }
                        Err(error) => result = Err(self.refusal.insert(error).clone()),
                    }
                }
                return self.parse_env(None).and(result);
            }
            (None, Some(paths)) => {
                return Err(Error::new(libc::ENOENT, format!("{paths} does not exist")));
            }
            (None, None) => {}
        }
        self.parse_env(None)
    }

    /// Applies the arguments in an environment variable, by default `CEPH_ARGS`.
    pub fn parse_env(&mut self, variable: Option<&str>) -> Result<()> {
        if let Ok(keyring) = std::env::var("CEPH_KEYRING") {
            self.from_file.insert("keyring".into(), keyring);
        }
        let text = std::env::var(variable.unwrap_or("CEPH_ARGS")).unwrap_or_default();
        let mut own = Config::default();
        let words: Vec<String> = text.split_whitespace().map(String::from).collect();
        let rest = own.parse_arguments(&words)?;
        let mut rest = rest.iter().flat_map(|&at| words[at].splitn(2, '='));
        if rest.any(|word| word == "-c" || word == "--conf") {
            self.conf = rest.next().map(String::from);
        }
        self.from_file.extend(own.overrides);
        self.name = self.name.take().or(own.name);
        self.cluster = self.cluster.take().or(own.cluster);
        Ok(())
    }

    /// Applies the arguments that are settings. Returns the positions of the others.
    pub fn parse_arguments(&mut self, arguments: &[String]) -> Result<Vec<usize>> {
        let (mut rest, mut words) = (Vec::new(), arguments.iter().enumerate().peekable());
        while let Some((at, word)) = words.next_if(|(_, word)| *word != "--") {
            let (option, value) =
                word.split_once('=').map_or((&word[..], None), |(a, b)| (a, Some(b)));
            let name = match option {
                "-m" => "mon_host".into(),
                "-k" => "keyring".into(),
                "-K" => "keyfile".into(),
                "-n" => "name".into(),
                "--user" => "id".into(),
                _ => normalized(option.strip_prefix("--").unwrap_or_default()),
            };
            let default = settings::default(&name);
            if default.is_err() && !["name", "id", "cluster"].contains(&name.as_str()) {
                rest.push(at);
                continue;
            }
            let is_flag = settings::is_flag(&name);
            // An option of unknown type may be a flag, and must not swallow a command or a pool.
            let has_value = default.is_err() || settings::has_value(&name);
            let is_value =
                |word: &str| boolean(word).is_some() || has_value && !word.starts_with("--");
            let next = || words.next_if(|(_, word)| is_value(word));
            let value = value.or_else(|| { next }().map(|(_, word)| word.as_str()));
            let value = value.or(is_flag.then_some("true"));
            let value = value.ok_or_else(|| {
                Error::invalid(format!("{option} needs a value: write {option}=VALUE"))
            })?;
            match name.as_str() {
                "name" => self.name = Some(value.into()),
                "id" => self.name = Some(format!("client.{value}")),
                "cluster" => self.cluster = Some(value.into()),
                _ => self.set(&name, value)?,
            }
        }
        rest.extend(words.map(|(at, _)| at));
        Ok(rest)
    }
}
