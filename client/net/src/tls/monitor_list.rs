//! Keeps the list of monitors and the certificate in a credential file current.
//!
//! A process that loads a file with [`Credentials::load_and_follow`] rewrites the file's list
//! whenever one of its messengers receives another monmap. Its later connections start from the
//! newest list, also if the file is read-only. A read-only file, such as a Kubernetes Secret, is
//! maintained by another program, so the process reads it again instead.

use super::{Credentials, CredentialsError, MonAddress};
use nacre_os::file::{Access, Replacement};
use nacre_types::{EntityKind, EntityName};
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

const TABLE_HEADER: &str = "[[mon]]";
/// A process can have a thousand messengers, and each one asks for a reload.
const RELOAD_INTERVAL_MIN: Duration = Duration::from_secs(5);

struct Followed {
    fsid: String,
    entity: EntityName,
    path: PathBuf,
    monitors: Vec<MonAddress>,
    /// What this process has last written to the file, or got from its owner.
    renewed: Option<Credentials>,
    read_only: Option<ReadOnlyFile>,
    /// When a writable file was last read, and whether it has ever had a successor's key.
    read_at: Instant,
    is_replaced: bool,
}

struct ReadOnlyFile {
    /// Not resolved: Kubernetes updates a Secret by replacing a symbolic link.
    path: PathBuf,
    read_at: Instant,
    /// The last valid content, once it has been read again.
    content: Option<Credentials>,
}

fn is_replaceable(path: &Path) -> bool {
    let folder = path.parent().unwrap_or(Path::new("/"));
    fs::metadata(path).is_ok_and(|file| file.is_file() && file.mode() & 0o200 != 0)
        && rustix::fs::access(folder, rustix::fs::Access::WRITE_OK).is_ok()
}

impl Followed {
    fn is_for(&self, credentials: &Credentials) -> bool {
        self.fsid == credentials.fsid && self.entity == credentials.entity
    }
}

fn followed() -> MutexGuard<'static, Vec<Followed>> {
    static FOLLOWED: Mutex<Vec<Followed>> = Mutex::new(Vec::new());
    FOLLOWED.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Credentials {
    /// Hold the result across `fork`, so that the child inherits no lock from another thread.
    #[doc(hidden)]
    pub fn lock_for_fork() -> Box<dyn std::any::Any> {
        Box::new((crate::client::worker::threads(), followed()))
    }

    /// Like [`Credentials::load`], and this process keeps the file's list of monitors current.
    pub fn load_and_follow(path: &Path) -> Result<Credentials, CredentialsError> {
        let mut credentials = Credentials::load(path)?;
        let given = std::path::absolute(path).unwrap_or_else(|_| path.into());
        let path = path.canonicalize().unwrap_or_else(|_| path.into());
        let mut all = followed();
        all.retain(|one| !one.is_for(&credentials) || one.path == path);
        match all.iter().find(|one| one.is_for(&credentials)) {
            Some(known) => credentials.monitors.clone_from(&known.monitors),
            None => {
                let Credentials { fsid, entity, monitors, .. } = credentials.clone();
                let file = ReadOnlyFile { path: given, read_at: Instant::now(), content: None };
                let read_only = (path.is_file() && !is_replaceable(&path)).then_some(file);
                all.push(Followed {
                    fsid,
                    entity,
                    path,
                    monitors,
                    renewed: None,
                    read_only,
                    read_at: Instant::now(),
                    is_replaced: false,
                });
            }
        }
        Ok(credentials)
    }

    /// The present content of a followed file that is read-only. Content that is invalid, or is for
    /// another cluster or entity, is ignored.
    pub(crate) fn reload(&self) -> Option<Credentials> {
        let mut all = followed();
        let file = all.iter_mut().find(|one| one.is_for(self))?.read_only.as_mut()?;
        if file.read_at.elapsed() >= RELOAD_INTERVAL_MIN {
            file.read_at = Instant::now();
            let is_own = |new: &Credentials| new.entity == self.entity && new.continues(self);
            file.content =
                Credentials::load(&file.path).ok().filter(is_own).or(file.content.take());
        }
        file.content.clone()
    }

    /// Adopts the credential that a rotation or another process has put into a writable file.
    pub(crate) fn look_for_successor(&self) {
        let mut all = followed();
        let is_due = |one: &Followed| {
            one.read_only.is_none() && one.read_at.elapsed() >= RELOAD_INTERVAL_MIN
        };
        let Some(one) = all.iter_mut().find(|one| one.is_for(self) && is_due(one)) else { return };
        one.read_at = Instant::now();
        if one.path.is_file()
            && !self.is_certificate_in(&one.path)
            && let Ok(new) = Credentials::load(&one.path)
            && new.entity == self.entity
            && new.continues(self)
            && (new.issuing_ca(), new.issue_number()) > (self.issuing_ca(), self.issue_number())
        {
            (one.renewed, one.is_replaced) = (Some(new), true);
        }
    }

    /// The newest list of monitors that this process knows for these credentials.
    pub(crate) fn current_monitors(&self) -> Vec<MonAddress> {
        let all = followed();
        all.iter().find(|one| one.is_for(self)).map_or(&self.monitors, |one| &one.monitors).clone()
    }

    /// Records a new list, and writes it to the file if that is followed.
    pub(crate) fn record_monitors(&self, monitors: &[MonAddress]) {
        let mut all = followed();
        let Some(one) = all.iter_mut().find(|one| one.is_for(self)) else { return };
        one.monitors = monitors.to_vec();
        let edit = |text: &str, stored: Credentials| {
            let is_stale = stored.fsid == self.fsid && stored.monitors != monitors;
            is_stale.then(|| {
                with_monitors(text, &Credentials { monitors: monitors.to_vec(), ..stored })
            })
        };
        if let (Err(error), None) = (rewrite(&one.path, edit), &one.read_only) {
            tracing::warn!("cannot update the monitors in {}: {error}", one.path.display());
        }
    }

    /// These credentials with the newest certificate that this process has for them.
    pub fn current(&self) -> Credentials {
        let all = followed();
        let one = all.iter().find(|one| one.is_for(self));
        if let Some(new) = one.and_then(|one| one.read_only.as_ref()?.content.as_ref()) {
            return new.clone();
        }
        let renewed = one.and_then(|one| one.renewed.as_ref());
        let is_replaced = one.is_some_and(|one| one.is_replaced);
        let Some(new) = renewed.filter(|new| is_replaced || self.is_same_as(new)) else {
            return self.clone();
        };
        Credentials { monitors: self.monitors.clone(), ..new.clone() }
    }

    /// Gives all later connections of this process the key that the followed file has sealed.
    pub fn lend_key(&self) {
        if let Some(one) = followed().iter_mut().find(|one| one.is_for(self)) {
            one.renewed = Some(self.clone());
        }
    }

    /// Whether this process follows a file of these credentials that it can replace.
    pub fn is_renewable(&self) -> bool {
        let all = followed();
        all.iter().find(|one| one.is_for(self)).is_some_and(|one| is_replaceable(&one.path))
    }

    /// Whether the two are one credential at different times. A daemon's key changes with the CA.
    fn is_same_as(&self, other: &Credentials) -> bool {
        let is_same_daemon = self.entity.kind() != EntityKind::Client
            && (&self.fsid, &self.entity) == (&other.fsid, &other.entity);
        self.key_pem == other.key_pem
            || is_same_daemon && (self.is_sealed() || other.newest_ca() > 0)
    }

    /// Whether it lacks its private key, as the file of a sealed monitor does.
    pub fn is_sealed(&self) -> bool {
        self.key_pem == Credentials::SEALED_KEY
    }

    /// Writes the certificate and the CAs to the followed file, where they are later than its own,
    /// and uses them from now on.
    pub(crate) fn record_certificates(&self) -> io::Result<()> {
        let mut all = followed();
        let Some(one) = all.iter_mut().find(|one| one.is_for(self)) else { return Ok(()) };
        let mut latest = self.clone();
        one.renewed.iter().for_each(|other| latest.catch_up(other));
        rewrite(&one.path, |text, stored| {
            latest.catch_up(&stored);
            let mut new = stored.clone();
            new.catch_up(&latest);
            let edited = text.replacen(stored.cert_pem.trim(), new.cert_pem.trim(), 1).replacen(
                stored.ca_pem.trim(),
                new.ca_pem.trim(),
                1,
            );
            let is_intact = Credentials::from_toml(&edited).is_ok_and(|read| {
                read.cert_pem.trim() == new.cert_pem.trim()
                    && read.ca_pem.trim() == new.ca_pem.trim()
                    && read.key_pem == new.key_pem
            });
            (new != stored).then(|| if is_intact { edited } else { new.to_toml() })
        })?;
        one.renewed = Some(latest);
        Ok(())
    }

    /// Takes over what is later in another copy of the same credential.
    fn catch_up(&mut self, other: &Credentials) {
        let age = |it: &Credentials| (it.issuing_ca(), it.expires_at());
        if !self.is_same_as(other) {
            return;
        }
        self.trust(&other.ca_pem);
        // A sealed file must get no key, so it cannot take the certificate of a new one.
        let fits =
            !other.is_sealed() && (!self.is_sealed() || self.issuing_ca() == other.issuing_ca());
        if fits && age(other) > age(self) {
            self.cert_pem.clone_from(&other.cert_pem);
            if !self.is_sealed() {
                self.key_pem.clone_from(&other.key_pem);
            }
        }
    }
}

/// The monitors of `monmap`, each at the address to dial. A host name in `known` stays. So does
/// any known address if `is_translated`: behind NAT, those of the monmap cannot be reached.
pub(crate) fn merge(
    known: &[MonAddress],
    monmap: &[MonAddress],
    is_translated: bool,
) -> Vec<MonAddress> {
    let stays = |own: &&MonAddress| is_translated || own.address.parse::<SocketAddr>().is_err();
    let entries = |mon: &MonAddress| {
        let own = known.iter().filter(|own| own.name == mon.name).filter(stays);
        let own: Vec<MonAddress> = own.cloned().collect();
        if own.is_empty() { vec![mon.clone()] } else { own }
    };
    monmap.iter().flat_map(entries).collect()
}

/// Replaces the file by what `edit` makes of it, if anything, keeping its owner and its mode.
fn rewrite(path: &Path, edit: impl FnOnce(&str, Credentials) -> Option<String>) -> io::Result<()> {
    let file = File::open(path)?;
    let metadata = file.metadata()?;
    if !metadata.is_file() || metadata.mode() & 0o200 == 0 {
        return Ok(());
    }
    let text = nacre_os::text::read(&file)?;
    let stored = Credentials::from_toml(&text).map_err(io::Error::other)?;
    let Some(text) = edit(&text, stored) else { return Ok(()) };
    let new = Replacement::create(path, Access::Like(&metadata))?;
    new.file().write_all(text.as_bytes())?;
    // Another process may have put a new key there meanwhile.
    new.commit_if(|| Ok(fs::metadata(path)?.ino() == metadata.ino()))
}

fn with_monitors(text: &str, wanted: &Credentials) -> String {
    let whole = wanted.to_toml();
    let head = text.find(TABLE_HEADER).map_or(text, |at| &text[..at]).trim_end();
    let list = whole.find(TABLE_HEADER).map_or("", |at| &whole[at..]);
    let edited = format!("{head}\n\n{list}");
    if Credentials::from_toml(&edited).as_ref() == Ok(wanted) { edited } else { whole }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tls::{ClusterCa, Validity};
    use std::fs::Permissions;
    use std::os::unix::fs::PermissionsExt as _;

    fn list(entries: &[(&str, &str)]) -> Vec<MonAddress> {
        let entry = |&(name, address): &(&str, &str)| MonAddress {
            name: name.into(),
            address: address.into(),
        };
        entries.iter().map(entry).collect()
    }

    #[test]
    fn host_names_and_translated_addresses_stay() {
        let known = list(&[("a", "a.lan:1"), ("b", "9.9.9.9:1"), ("gone", "10.0.0.9:1")]);
        let monmap = list(&[("a", "10.0.0.1:1"), ("b", "10.0.0.2:1"), ("c", "10.0.0.3:1")]);
        let with_b = |address| list(&[("a", "a.lan:1"), ("b", address), ("c", "10.0.0.3:1")]);
        assert_eq!(merge(&known, &monmap, false), with_b("10.0.0.2:1"));
        assert_eq!(merge(&known, &monmap, true), with_b("9.9.9.9:1"));
    }

    #[test]
    fn a_file_keeps_its_comments_and_links_and_a_read_only_one_stays() {
        let (dir, fsid) = (tempfile::tempdir().unwrap(), "monitor-list-test");
        let (ca, entity) = (ClusterCa::create(fsid).unwrap(), EntityName::Client("a".into()));
        let (cert_pem, key_pem) = ca.issue(&entity, Validity::default()).unwrap();
        let (ca_pem, monitors) = (ca.certificate_pem().into(), list(&[("a", "10.0.0.1:1")]));
        let first = Credentials { fsid: fsid.into(), entity, monitors, ca_pem, cert_pem, key_pem };
        let (path, link) = (dir.path().join("file"), dir.path().join("link"));
        first.save(&path).unwrap();
        fs::write(&path, format!("# For the web team.\n{}", first.to_toml())).unwrap();
        std::os::unix::fs::symlink(&path, &link).unwrap();

        let (second, third) = (list(&[("b", "10.0.0.2:1")]), list(&[("c", "10.0.0.3:1")]));
        Credentials::load_and_follow(&link).unwrap().record_monitors(&second);
        assert_eq!(Credentials::load(&path).unwrap().monitors, second);
        assert!(link.is_symlink() && fs::read_to_string(&path).unwrap().starts_with("# For"));

        fs::set_permissions(&path, Permissions::from_mode(0o400)).unwrap();
        first.record_monitors(&third);
        assert_eq!(Credentials::load(&path).unwrap().monitors, second);
        assert_eq!(first.current_monitors(), third);
    }
}
