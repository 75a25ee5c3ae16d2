//! The files for the loss of all monitors: every OSD keeps an encrypted copy of their state, and
//! every monitor the key to it.
//!
//! An OSD beside a monitor also keeps the key, so that it outlives that host's system disk. It
//! reads the key from the monitor's directory: a host name would be only a claim.

use super::host_name;
use bytes::Bytes;
use nacre_admin::Command as _;
use nacre_admin::mon::RecoveryCopy;
use nacre_mon::{RecoveryKey, StateCopy};
use nacre_osd::{OsdEffect, OsdEvent};
use nacre_types::{ClientId, EntityName, Epoch, Instant, Machine, Outbox, RequestId};
use nacre_wire::messages::{Command, CommandReply};
use nacre_wire::{Address, ErrorCode, Message, Packet};
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

pub const COPY_FILE: &str = "recovery";
pub const KEY_FILE: &str = "recovery.key";
/// Until the next request if there is no answer, or a refusal, as from monitors of 0.1.0.
const RETRY_PERIOD: Duration = Duration::from_secs(10);
/// Monitors can be lost one after the other, so the key outlasts this host's by some time.
const KEY_LINGER: Duration = Duration::from_secs(86_400);

fn replace(dir: &Path, name: &str, content: &[u8]) -> io::Result<()> {
    let new = dir.join(format!("{name}.new"));
    let mut file = File::create(&new)?;
    file.write_all(content)?;
    file.sync_all()?;
    fs::rename(new, dir.join(name))?;
    File::open(dir)?.sync_all()
}

fn host_line() -> String {
    format!("# Written on host {}.\n", host_name())
}

/// Writes the key into a daemon's directory, unless it is there.
pub fn save_key(dir: &Path, key: &RecoveryKey) -> io::Result<()> {
    let text = format!(
        "# For 'nacre recover --from-osds --key FILE'. Keep it secret.\n{}{key}\n",
        host_line()
    );
    if fs::read_to_string(dir.join(KEY_FILE)).is_ok_and(|old| old == text) {
        return Ok(());
    }
    replace(dir, KEY_FILE, text.as_bytes())
}

/// Takes the key from a monitor beside the OSD. Drops it once the disk is in another host, or the
/// monitors have gone on for a while without one here. `shared_at` is when there last was one.
fn update_key(dir: &Path, shared_at: &mut std::time::Instant) -> io::Result<()> {
    let own = fs::read_to_string(dir.join(KEY_FILE)).ok();
    let own_key = own.as_deref().and_then(RecoveryKey::find);
    let beside = fs::read_dir(dir.join("..")).into_iter().flatten().flatten();
    let monitors = beside.filter(|entry| entry.file_name().as_encoded_bytes().starts_with(b"mon."));
    let texts = monitors.filter_map(|entry| fs::read_to_string(entry.path().join(KEY_FILE)).ok());
    for key in texts.filter_map(|text| RecoveryKey::find(&text)) {
        if own_key.as_ref() == Some(&key)
            || StateCopy::open(&fs::read(dir.join(COPY_FILE))?, &key).is_ok()
        {
            *shared_at = std::time::Instant::now();
            return save_key(dir, &key);
        }
    }
    let is_due = |text: &String| !text.contains(&host_line()) || shared_at.elapsed() > KEY_LINGER;
    own.filter(is_due).map_or(Ok(()), |_| fs::remove_file(dir.join(KEY_FILE)))
}

/// Passes everything through to an OSD, and keeps the copy in its directory current.
pub struct KeepCopy<M> {
    machine: M,
    request: RequestId,
    next_request: Instant,
    /// The tag of the copy that is on disk.
    tag: String,
    answers: SyncSender<(String, Bytes)>,
    written: Receiver<String>,
}

impl<M> KeepCopy<M> {
    /// A thread writes the files, because a slow file system must not stop the OSD.
    pub fn new(machine: M, dir: &Path) -> io::Result<KeepCopy<M>> {
        let dir = dir.to_path_buf();
        let (answers, inbox) = sync_channel::<(String, Bytes)>(1);
        let (done, written) = std::sync::mpsc::channel();
        std::thread::Builder::new().name("recovery-copy".into()).spawn(move || {
            let (mut has_warned, mut shared_at) = (false, std::time::Instant::now());
            for (tag, copy) in inbox {
                let saved = if copy.is_empty() { Ok(()) } else { replace(&dir, COPY_FILE, &copy) };
                let saved = saved
                    .map(|()| drop(done.send(tag)))
                    .and_then(|()| update_key(&dir, &mut shared_at));
                if let (Err(error), false) = (&saved, has_warned) {
                    tracing::warn!("cannot save the monitors' state in {}: {error}", dir.display());
                }
                has_warned = saved.is_err();
            }
        })?;
        let request = RequestId { client: ClientId::claimed(super::random_u64()), seq: 0 };
        Ok(KeepCopy {
            machine,
            request,
            next_request: Instant::ZERO,
            tag: String::new(),
            answers,
            written,
        })
    }

    fn answered(&mut self, now: Instant, reply: &CommandReply) {
        let answer = RecoveryCopy::answer(&reply.json).ok();
        if let Some(answer) = answer.filter(|_| reply.code == ErrorCode::Ok as i32) {
            self.next_request = now + Duration::from_millis(answer.next_ms);
            // If the thread is busy, the next request gets the copy again.
            let _ = self.answers.try_send((answer.tag, reply.output.clone()));
        }
    }
}

impl<M: Machine<Event = OsdEvent, Effect = OsdEffect>> Machine for KeepCopy<M> {
    type Event = OsdEvent;
    type Effect = OsdEffect;

    fn step(&mut self, now: Instant, event: OsdEvent, out: &mut Outbox<OsdEffect>) {
        if now >= self.next_request {
            self.next_request = now + RETRY_PERIOD;
            if let Some(tag) = self.written.try_iter().last() {
                self.tag = tag;
            }
            self.request.seq += 1;
            let json = RecoveryCopy { have: self.tag.clone() }.to_json();
            let packet = Packet::new(Epoch::ZERO, Command { json, ..Command::default() });
            out.push(OsdEffect::Send { to: Address::AnyMon, packet: packet.request(self.request) });
        }
        if let OsdEvent::Received { from, packet } = &event
            && let (Message::CommandReply(reply), EntityName::Mon(_)) =
                (&packet.message, &from.entity)
            && packet.request.client.number == self.request.client.number
        {
            return self.answered(now, reply);
        }
        self.machine.step(now, event, out);
    }

    fn next_deadline(&self) -> Option<Instant> {
        self.machine.next_deadline()
    }

    fn check(&self) {
        self.machine.check();
    }
}
