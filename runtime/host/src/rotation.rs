//! `nacre ca`, `nacre auth rotate` and `nacre osd rotate-key`.
//!
//! Each begins a rotation, shows who still uses the old key when it is repeated, and ends the old
//! key only with `--finish`.

use crate::machine::{lock_folder, members};
use crate::renumber::credential_files;
use crate::{FolderArgs, services};
use anyhow::{Result, bail, ensure};
use clap::Args;
use nacre_admin::keys::{
    Disk, FinishCa, Keys, LIST_CERTIFICATES, Presented, RotateCa, RotateCredential, RotateDiskKeys,
    Status,
};
use nacre_admin::mon::Dump;
use nacre_console::{Context, auth, output};
use nacre_mon::RecoveryKey;
use nacre_net::direct::ask_monitor;
use nacre_process::background::DaemonName;
use nacre_runtime::driver::block_on;
use nacre_runtime::tls::{ClusterCa, Credentials, Identity, MonAddress};
use nacre_types::{EntityName, OsdId};
use serde_json::json;
use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

const MONITOR_TIMEOUT: Duration = Duration::from_secs(3);
/// Running daemons follow a change within this time, which a command waits for.
const FOLLOW_TIME: Duration = Duration::from_secs(15);
const POLL_PERIOD: Duration = Duration::from_millis(500);
const UNSEEN: &str = "Before you finish, use each copy of a credential file once, and give HTTPS \
    clients the output of `nacre s3 ca`. Finishing also ends temporary S3 credentials. Afterwards, \
    back up your credentials or Kubernetes Secrets again.";

#[derive(Args)]
pub struct Finish {
    /// Refuse the old key from now on. Fails while it is still in use.
    #[arg(long)]
    pub finish: bool,
    /// Finish although that locks out those who still use the old key.
    #[arg(long, requires = "finish")]
    yes_i_really_mean_it: bool,
}

impl Finish {
    fn check(&self, old_users: &BTreeSet<String>) -> Result<()> {
        ensure!(
            old_users.is_empty() || self.yes_i_really_mean_it,
            "nothing was changed, because the old key is still in use:\n{}To lock these out, add \
             --yes-i-really-mean-it",
            lines(old_users)
        );
        Ok(())
    }
}

fn lines(items: &BTreeSet<String>) -> String {
    items.iter().map(|item| format!("    {item}\n")).collect()
}

/// Tells the user to keep a recovery key.
pub fn show_key(key: &str) -> String {
    format!(
        "This is the cluster's recovery key. Save it outside the cluster: it is the only way to \
         recover from the loss of all monitors.\n\n    {key}\n\n"
    )
}

fn report(context: &Context, is_finished: bool, old_users: &BTreeSet<String>) {
    let json = json!({"finished": is_finished, "old_key_users": old_users});
    output::print(context.format, &json, |_| match (is_finished, old_users.is_empty()) {
        (true, true) => "The old key is no longer valid.".into(),
        (true, false) => format!("The rotation is finished, without:\n{}", lines(old_users)),
        (false, true) => {
            "Nothing that runs uses the old key. To end it, repeat this with --finish.".into()
        }
        (false, false) => format!(
            "Both keys are valid until you repeat this with --finish. Still on the old one:\n{}",
            lines(old_users)
        ),
    });
}

fn status(context: &Context) -> Result<Keys> {
    context.ask(&Status {}).map_err(nacre_console::explain_old_leader)
}

/// The certificates of the CAs that the cluster trusts. Without monitors, those of the credential.
pub fn trusted_cas(context: &Context) -> Result<String> {
    let mut own = context.credentials()?;
    if let Ok(keys) = services::ask_as(own.clone(), &Status {}, MONITOR_TIMEOUT) {
        own.trust(&keys.ca);
    }
    Ok(own.ca_pem)
}

/// Repeats `list` for a while, until it is empty.
fn settle(mut list: impl FnMut() -> Result<BTreeSet<String>>) -> Result<BTreeSet<String>> {
    let deadline = Instant::now() + FOLLOW_TIME;
    loop {
        let left = list()?;
        if left.is_empty() || Instant::now() >= deadline {
            return Ok(left);
        }
        std::thread::sleep(POLL_PERIOD);
    }
}

/// The monitors and their peers whose certificate `is_old`.
fn connected(context: &Context, is_old: impl Fn(&Presented) -> bool) -> Result<BTreeSet<String>> {
    let (mons, own) = (context.ask(&Dump {})?.mons, context.credentials()?);
    let mut found = BTreeSet::new();
    for mon in mons {
        let (mon, command) = (
            MonAddress { name: mon.name, address: mon.addr },
            json!({"prefix": LIST_CERTIFICATES}),
        );
        let Ok(reply) =
            block_on(ask_monitor(&own, Some(&mon), command.to_string(), MONITOR_TIMEOUT))?
        else {
            found.insert(format!("mon.{} does not reply", mon.name));
            continue;
        };
        let all: Vec<Presented> = serde_json::from_str(&reply.json)?;
        // Monitors keep their connections to each other, so only what each says of itself counts.
        let peers = all.iter().skip(1).filter(|peer| !peer.entity.starts_with("mon."));
        let old = all.first().into_iter().chain(peers).filter(|one| is_old(one));
        found.extend(old.map(|one| format!("{} runs at {}", one.entity, one.host)));
    }
    Ok(found)
}

fn users_of_old_ca(context: &Context) -> Result<BTreeSet<String>> {
    let (keys, mut own) = (status(context)?, context.credentials()?);
    own.trust(&keys.ca);
    let mut all = connected(context, |one| one.ca < own.newest_ca())?;
    all.extend(keys.unrenewed.iter().map(|entity| format!("{entity} has no new certificate")));
    let behind = keys.disks.iter().filter(|disk| !disk.is_current);
    all.extend(behind.map(|disk| format!("the disk of osd.{} has the old recovery key", disk.osd)));
    Ok(all)
}

/// Returns whether the old CA is gone.
pub fn rotate_ca(context: &Context, args: &Finish) -> Result<bool> {
    let keys = status(context)?;
    match (keys.is_ca_rotating, args.finish) {
        (false, false) => begin_ca(context, &keys.ca)?,
        (true, false) => {
            report(context, false, &users_of_old_ca(context)?);
            eprintln!("{UNSEEN}");
        }
        (false, true) => {
            let own = context.credentials()?;
            let present = Credentials { ca_pem: keys.ca, ..own.clone() }.newest_ca();
            ensure!(
                present >= own.newest_ca().max(1),
                "no rotation has begun: run `nacre ca rotate` first"
            );
            report(context, true, &BTreeSet::new());
        }
        (true, true) => {
            let (old_users, mut own) =
                (settle(|| users_of_old_ca(context))?, context.credentials()?);
            own.trust(&keys.ca);
            ensure!(
                own.issuing_ca() == own.newest_ca(),
                "your own credential is of the old CA: get a new one with `nacre auth get {} -o FILE`",
                own.entity
            );
            args.check(&old_users)?;
            context.ask(&FinishCa {})?;
            report(context, true, &old_users);
        }
    }
    Ok(args.finish)
}

fn begin_ca(context: &Context, present: &str) -> Result<()> {
    let (ca, entity) = (ClusterCa::successor_of(present)?, context.credentials()?.entity);
    let (csr, key) =
        (Identity::generate()?.signing_request(&entity)?, RecoveryKey::of(ca.key_pem()));
    match context.ask(&RotateCa {
        cert: ca.certificate_pem().into(),
        secret: ca.key_pem().into(),
        csr,
    }) {
        Err(error) if nacre_keys::unlock::awaits_monitors(&error) => {
            bail!(
                "{error:#}. If the rotation has begun all the same, the new recovery key is {key}"
            )
        }
        begun => begun?,
    }
    output::print(
        context.format,
        &json!({"finished": false, "recovery_key": key.to_string()}),
        |_| {
            show_key(&key.to_string())
                + "Keep the old key too, until you have finished. Daemons and clients are getting new \
               certificates: repeat this command to see who has none yet.\n"
                + UNSEEN
        },
    );
    Ok(())
}

/// Gives new credentials to the daemons and clients of a host that has missed a rotation.
pub fn renew_host(context: &Context, args: &FolderArgs) -> Result<()> {
    let ((folder, _lock), mut own) = (lock_folder(&args.dir)?, context.credentials()?);
    let keys = status(context)?;
    own.trust(&keys.ca);
    let is_old = |file: &Path| {
        Credentials::load(file).is_ok_and(|it| {
            (if it.is_sealed() { it.newest_ca() } else { it.issuing_ca() }) < own.newest_ca()
        })
    };
    let renew = |file: &Path| {
        let old = Credentials::load(file)?;
        // A daemon that was removed must not come back, nor take the place of its successor.
        let first = context.ask(&nacre_admin::auth::Get { entity: old.entity.clone().into() })?;
        let is_revoked = keys
            .first_issues
            .get(&old.entity.to_string())
            .is_some_and(|first| old.issue_number() < *first);
        ensure!(!is_revoked, "its credential was revoked: use `nacre join` for a daemon");
        anyhow::Ok(auth::issue(context, &first.entity.0, Default::default())?.save(file)?)
    };
    let (mut renewed, mut failures) = (Vec::new(), Vec::new());
    for (daemon, fsid) in members(&folder)? {
        ensure!(
            fsid == own.fsid,
            "{daemon} is of cluster {fsid}, and your credential of {}",
            own.fsid
        );
        let dir = folder.dir(&daemon);
        let (keyring, unlocker) =
            (dir.join("keyring.nacre"), nacre_keys::unlock::credential_file(&dir));
        let mut renew_daemon = || {
            if matches!(daemon, DaemonName::Osd(_)) {
                let uuid = nacre_runtime::driver::osd_identity(&dir)?.uuid;
                let osds = context.ask(&nacre_admin::osd::Dump::default())?.osds;
                ensure!(osds.iter().any(|osd| osd.uuid == uuid), "it was removed from the cluster");
                if is_old(&unlocker) {
                    services::stop(&folder, std::slice::from_ref(&daemon))?;
                    renew(&unlocker)?;
                }
                nacre_daemon::admission::mount(&dir, false)?;
            }
            if is_old(&keyring) {
                services::stop(&folder, std::slice::from_ref(&daemon))?;
                renew(&keyring)?;
                renewed.push(daemon.to_string());
            }
            Ok(())
        };
        failures.extend(
            renew_daemon().err().map(|error| format!("{daemon} is not renewed: {error:#}")),
        );
    }

    // The host's mounts, mappings and gateways, and its own command line, use these.
    let is_client =
        |name: &String| name.starts_with("client.") && !name.starts_with("client.unlock-");
    let knows_revocations: bool = keys.first_issues.keys().any(is_client);
    let renew_client = |file: &Path| {
        // Nothing can verify an old certificate any more, so its file must be above suspicion.
        let (metadata, advice) = (file.metadata()?, "replace it with `nacre auth get`");
        let is_own: bool = metadata.uid() == rustix::process::geteuid().as_raw();
        ensure!(is_own, "another user can change it: {advice}");
        ensure!(knows_revocations, "the monitors do not say whether it was revoked: {advice}");
        renew(file)
    };
    let mut files: Vec<String> = Vec::new();
    for file in credential_files(context, Some(&own.fsid)) {
        match is_old(&file).then(|| renew_client(&file)) {
            Some(Ok(())) => files.push(file.display().to_string()),
            Some(Err(error)) => eprintln!("warning: {} is not renewed: {error:#}", file.display()),
            None => {}
        }
    }

    output::print(context.format, &json!({"renewed": renewed, "renewed_files": files}), |_| {
        let daemons: String = match renewed.is_empty() {
            true => "No daemon was renewed.".into(),
            false => format!("Renewed {}. Start them with `nacre host start`.", renewed.join(", ")),
        };
        files.iter().fold(daemons, |text, file| format!("{text}\nRenewed {file}."))
    });
    ensure!(failures.is_empty(), failures.join("\n"));
    Ok(())
}

#[derive(Args)]
pub struct CredentialArgs {
    /// Entity name, such as client.csi.
    entity: EntityName,
    /// Write a new credential file to this path. The Kubernetes operator updates its Secrets itself.
    #[arg(short, long, value_name = "FILE", conflicts_with = "finish")]
    output: Option<PathBuf>,
    #[command(flatten)]
    end: Finish,
}

impl CredentialArgs {
    pub fn run(self, context: &Context) -> Result<()> {
        let (name, finish) = (self.entity.to_string(), self.end.finish);
        let order = RotateCredential { entity: self.entity.clone().into(), finish };
        if !finish && !status(context)?.credentials.contains_key(&name) {
            context.ask(&order)?;
        }
        if let Some(file) = &self.output {
            auth::issue(context, &self.entity, Default::default())?.save(file)?;
        }
        let Some(&first) = status(context)?.credentials.get(&name) else {
            bail!("run `nacre auth rotate {name}` first");
        };
        let list = || connected(context, |one| one.entity == name && one.issue_number < first);
        let (old_users, own) =
            (if finish { settle(list) } else { list() }?, context.credentials()?);
        if finish {
            let is_own_old = own.entity == self.entity && own.issue_number() < first;
            ensure!(!is_own_old, "that would lock you out: finish with the new credential file");
            self.end.check(&old_users)?;
            context.ask(&order)?;
        }
        report(context, finish, &old_users);
        Ok(())
    }
}

#[derive(Args)]
pub struct DiskArgs {
    /// OSD names, such as osd.3. Default: all that are encrypted.
    osds: Vec<OsdId>,
    /// Remove the old keys. Fails while a disk lacks its new one.
    #[arg(long)]
    finish: bool,
}

impl DiskArgs {
    pub fn run(self, context: &Context) -> Result<()> {
        let disks = status(context)?.disks;
        let osds: Vec<u32> = match self.osds.is_empty() {
            true => disks.iter().map(|disk| disk.osd).collect(),
            false => self.osds.iter().map(|osd| osd.0).collect(),
        };
        ensure!(!osds.is_empty(), "no OSD is encrypted: see `nacre device encrypt`");
        let idle = disks.iter().filter(|disk| osds.contains(&disk.osd) && !disk.is_rotating);
        let idle = Vec::from_iter(idle.map(|disk| format!("osd.{}", disk.osd)));
        if self.finish && !idle.is_empty() {
            let advice = "run `nacre osd rotate-key` first";
            ensure!(idle.len() < osds.len(), "no rotation has begun, or it is finished: {advice}");
            eprintln!("warning: no rotation is under way on {}: those keys stay", idle.join(", "));
        }
        let secret = (!self.finish).then(nacre_keys::random_hex).transpose()?;
        context.ask(&RotateDiskKeys { osds: osds.clone(), secret })?;
        let is_behind = |disk: &Disk| osds.contains(&disk.osd) && !disk.is_current;
        let describe = |disk: Disk| format!("osd.{} has not updated its disk yet", disk.osd);
        let behind = settle(|| {
            Ok(status(context)?.disks.into_iter().filter(is_behind).map(describe).collect())
        })?;
        report(context, self.finish, &behind);
        Ok(())
    }
}
