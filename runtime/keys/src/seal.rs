//! A sealed monitor's directory, which has no secret that can be read without the seal's key.
//!
//! All values of the store are encrypted. `store/SEAL` says how to get their key, and has the
//! monitor's private key in place of its keyring. A change of seal writes a second store, and
//! exchanges the two in one step.

use crate::secret::{overwrite, shred};
use crate::wrapping::{Method, Wrapped, derive};
use anyhow::{Context as _, Result, bail, ensure};
use base64_simd::STANDARD;
use nacre_mon::Survivor;
use nacre_os::file::{Access, replace};
use nacre_process::ready::Told;
use nacre_runtime::kv::{Cipher, MonStore};
use nacre_runtime::tls::{ClusterCa, Credentials, Identity};
use rustix::fs::{CWD, RenameFlags, renameat_with};
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::time::Duration;

const STORE: &str = "store";
/// The next store while it is written, and the previous one until it is erased.
const OTHER_STORE: &str = "store.other";
const SEAL: &str = "SEAL";
const KEYRING: &str = "keyring.nacre";
/// The recovery key, in the directory of a monitor that is not sealed.
pub const KEY_FILE: &str = "recovery.key";
const RETRY_PAUSE: Duration = Duration::from_secs(2);

#[derive(Serialize, Deserialize)]
struct Seal {
    wrapped: Wrapped,
    private_key: String,
}

impl Seal {
    fn load(dir: &Path) -> Result<Option<Seal>> {
        let path = dir.join(STORE).join(SEAL);
        let read = || anyhow::Ok(serde_json::from_slice(&fs::read(&path)?)?);
        is_sealed(dir)
            .then(read)
            .transpose()
            .with_context(|| format!("cannot read {}", path.display()))
    }

    fn save(store: &Path, (cipher, wrapped): &(Cipher, Wrapped), key_pem: &str) -> Result<()> {
        let private_key =
            STANDARD.encode_to_string(cipher.seal(SEAL.as_bytes(), key_pem.as_bytes()));
        let text = serde_json::to_vec_pretty(&Seal { wrapped: wrapped.clone(), private_key })?;
        Ok(replace(&store.join(SEAL), &text, Access::Private)?)
    }

    /// `None` if this is not the seal's key.
    fn private_key(&self, cipher: &Cipher) -> Option<String> {
        let sealed = STANDARD.decode_to_vec(&self.private_key).ok()?;
        String::from_utf8(cipher.open(SEAL.as_bytes(), &sealed)?).ok()
    }

    fn wait_for_passphrase(&self, dir: &Path) -> Result<Cipher> {
        let (_dir, socket) = socket_in(dir)?;
        let _ = fs::remove_file(&socket);
        let listener = UnixListener::bind(&socket)?;
        let waiting = format!("sealed, and waiting for `nacre mon unlock --dir {}`", dir.display());
        eprintln!("the monitor is {waiting}");
        Told::default().tell(false, &waiting);
        loop {
            let (mut stream, mut key) = (listener.accept()?.0, [0; 32]);
            stream.set_read_timeout(Some(RETRY_PAUSE))?;
            if stream.read_exact(&mut key).is_ok() && self.private_key(&Cipher::new(&key)).is_some()
            {
                fs::remove_file(&socket)?;
                return Ok(Cipher::new(&key));
            }
        }
    }
}

/// A socket's path must be short, so it goes through the open directory.
fn socket_in(dir: &Path) -> Result<(File, PathBuf)> {
    let dir = File::open(dir)?;
    let path = format!("/proc/self/fd/{}/unlock.socket", dir.as_raw_fd());
    Ok((dir, path.into()))
}

pub fn is_sealed(dir: &Path) -> bool {
    dir.join(STORE).join(SEAL).exists()
}

/// Whether the monitor in `dir` starts only after [`give_passphrase`].
pub fn needs_passphrase(dir: &Path) -> bool {
    matches!(Seal::load(dir), Ok(Some(Seal { wrapped: Wrapped::Passphrase { .. }, .. })))
}

/// Fails unless the monitor in `dir` could get its key now, or needs only a passphrase or nothing.
pub fn try_unseal(dir: &Path) -> Result<()> {
    match Seal::load(dir)?.map(|seal| seal.wrapped) {
        // Without the kernel's resource manager, each use costs the TPM one of its few sessions.
        Some(Wrapped::Tpm { device, .. }) if device != "auto" && !device.contains("tpmrm") => {
            Ok(())
        }
        Some(wrapped) => wrapped.unwrap_unattended().map(drop),
        None => Ok(()),
    }
}

/// Unlocks the process that waits in [`MonDir::open`].
pub fn give_passphrase(dir: &Path, passphrase: &str) -> Result<()> {
    let Some(seal @ Seal { wrapped: Wrapped::Passphrase { salt }, .. }) = &Seal::load(dir)? else {
        bail!("{} has no monitor that is sealed by a passphrase", dir.display());
    };
    let (key, (_dir, socket)) = (derive(passphrase, salt)?, socket_in(dir)?);
    ensure!(seal.private_key(&Cipher::new(&key)).is_some(), "the passphrase is wrong");
    let stream = UnixStream::connect(socket).ok();
    let idle = "the passphrase is right, but the monitor does not wait for it: \
                it is stopped, or unlocked already";
    Ok(stream.context(idle)?.write_all(&key)?)
}

/// A monitor's directory with the key of its seal, if it has one. The caller holds its lock.
pub struct MonDir {
    dir: PathBuf,
    key: Option<(Cipher, Wrapped)>,
    /// With the private key, also if that is sealed.
    pub credentials: Credentials,
}

impl MonDir {
    /// Waits for a passphrase if one is needed. A daemon also waits for its key server.
    pub fn open(dir: &Path, is_daemon: bool) -> Result<MonDir> {
        let mut credentials = Credentials::load_and_follow(&dir.join(KEYRING))?;
        let mut key = None;
        if let Some(seal) = Seal::load(dir)? {
            // The host's other daemons start after this report, and a TPM or a key server can hang.
            if is_daemon && !matches!(seal.wrapped, Wrapped::Passphrase { .. }) {
                Told::default().tell(false, "sealed, and waiting for its key: see its log");
            }

            let cipher = loop {
                match seal.wrapped.unwrap_unattended() {
                    Err(error) if is_daemon => {
                        tracing::error!("the monitor stays sealed: {error:#}")
                    }
                    cipher => break cipher?.map_or_else(|| seal.wait_for_passphrase(dir), Ok)?,
                }
                std::thread::sleep(RETRY_PAUSE);
            };
            let key_pem =
                seal.private_key(&cipher).context("the key does not open the monitor's seal")?;
            if credentials.is_sealed() {
                credentials.key_pem = key_pem;
            }
            key = Some((cipher, seal.wrapped));
        }
        let mut opened = MonDir { dir: dir.into(), key, credentials };
        opened.erase_plaintext()?;
        if opened.key.is_some() {
            opened.follow_ca()?;
            opened.credentials.lend_key();
        }
        Ok(opened)
    }

    /// The key that a sealed monitor gets with a new CA is never stored, so it creates another.
    fn follow_ca(&mut self) -> Result<()> {
        if self.credentials.issuing_ca() < self.credentials.newest_ca() {
            let (state, identity) =
                (Survivor::open(self.store()?.scan_all()?)?, Identity::generate()?);
            let ((certificates, keys, _), own) = (state.authority(), &mut self.credentials);
            let (ca, request) =
                (ClusterCa::from_pem(certificates, keys)?, identity.signing_request(&own.entity)?);
            own.cert_pem =
                ca.sign_numbered(&request, &own.entity, ca.entity_validity(), own.issue_number())?;
            own.key_pem = identity.key_pem();
        }
        Ok(())
    }

    pub fn store(&self) -> Result<MonStore> {
        Ok(with_key(MonStore::open(&self.dir.join(STORE))?, &self.key))
    }

    /// Completes a change of seal, and seals a keyring that an operator has replaced.
    fn erase_plaintext(&self) -> Result<()> {
        let [keyring, other, key_file] =
            [KEYRING, OTHER_STORE, KEY_FILE].map(|it| self.dir.join(it));
        if other.exists() {
            shred(&other)?;
        }
        let Some(key) = &self.key else { return Ok(()) };
        let stored = Credentials::load(&keyring)?;
        if !stored.is_sealed() {
            Seal::save(&self.dir.join(STORE), key, &stored.key_pem)?;
            let old = File::options().write(true).open(&keyring)?;
            Credentials { key_pem: Credentials::SEALED_KEY.into(), ..stored }.save(&keyring)?;
            overwrite(old)?;
        }
        Ok(if key_file.exists() { shred(&key_file) } else { Ok(()) }?)
    }

    /// Encrypts the store with a new key, or decrypts it.
    pub fn reseal(mut self, method: Option<&Method>) -> Result<()> {
        let (key, other) = (method.map(Method::new_key).transpose()?, self.dir.join(OTHER_STORE));
        let records = self.store()?.scan_all()?;
        let writes = records.iter().map(|(name, value)| (name.clone(), Some(value.clone())));
        with_key(MonStore::create(&other)?, &key).write(writes, true)?;
        ensure!(
            with_key(MonStore::open(&other)?, &key).scan_all()? == records,
            "the new store differs"
        );
        match &key {
            Some(key) => Seal::save(&other, key, &self.credentials.key_pem)?,
            None => self.credentials.save(&self.dir.join(KEYRING))?,
        }
        renameat_with(CWD, &other, CWD, self.dir.join(STORE), RenameFlags::EXCHANGE)
            .context("this file system cannot exchange two directories, so nothing was changed")?;
        File::open(&self.dir)?.sync_all()?;
        self.key = key;
        self.erase_plaintext()
    }
}

fn with_key(store: MonStore, key: &Option<(Cipher, Wrapped)>) -> MonStore {
    match key {
        Some((cipher, _)) => store.sealed_with(cipher.clone()),
        None => store,
    }
}
