//! The files for the loss of all monitors: every OSD keeps an encrypted copy of their state, and
//! every monitor the key to it.
//!
//! Below level 3, an OSD beside a monitor also keeps the key, as the releases of that level expect.
//! It reads the key from the monitor's directory: a host name would be only a claim.

use super::boot::WatchBoot;
use super::wrappers::WatchHost;
use bytes::Bytes;
use nacre_admin::Command as _;
use nacre_admin::mon::RecoveryCopy;
use nacre_mon::{RecoveryKey, StateCopy};
use nacre_net::host::host_name;
use nacre_osd::{OsdEffect, OsdEvent};
use nacre_runtime::driver::{replace_binary_file, replace_file};
use nacre_types::{ClientId, EntityName, Epoch, Feature, Instant, Level, Outbox, RequestId};
use nacre_wire::messages::Command;
use nacre_wire::{Address, ErrorCode, Message, Packet};
use std::fs;
use std::io;
use std::path::Path;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

pub const COPY_FILE: &str = "recovery";
pub use nacre_keys::seal::KEY_FILE;
/// Names the parent of this host's monitor directories, for an OSD in a pod. Default: the OSD's own.
pub const MONITORS_DIR_VARIABLE: &str = "NACRE_MONITORS_DIR";
/// Until the next request if there is no answer, or a refusal, as from monitors of 0.1.0.
const RETRY_PERIOD: Duration = Duration::from_secs(10);
/// More requests in a row than a change of leader or of connection can lose.
const UNANSWERED_MAX: u32 = 5;
/// Monitors can be lost one after the other, so the key outlasts this host's by some time.
const KEY_LINGER: Duration = Duration::from_secs(86_400);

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
    replace_file(&dir.join(KEY_FILE), &text).map_err(io::Error::other)
}

/// Takes the key from a monitor beside the OSD. Drops it once the disk is in another host, or the
/// monitors have gone on for a while without one here. `shared_at` is when there last was one.
fn update_key(dir: &Path, level: Level, shared_at: &mut std::time::Instant) -> io::Result<()> {
    let own = fs::read_to_string(dir.join(KEY_FILE)).ok();
    if level.has(Feature::Encryption) {
        return own.map_or(Ok(()), |_| erase_key(dir));
    }
    let own_key = own.as_deref().and_then(RecoveryKey::find);
    let parent = std::env::var_os(MONITORS_DIR_VARIABLE).map_or_else(|| dir.join(".."), Into::into);
    let beside = fs::read_dir(parent).into_iter().flatten().flatten();
    let monitors = beside.filter(|entry| entry.file_name().as_encoded_bytes().starts_with(b"mon."));
    let texts = monitors.filter_map(|entry| fs::read_to_string(entry.path().join(KEY_FILE)).ok());
    for key in texts.filter_map(|text| RecoveryKey::find(&text)) {
        if own_key.as_ref() == Some(&key)
            || StateCopy::open(&fs::read(dir.join(COPY_FILE))?, &key)
                .is_ok_and(|copy| !copy.level().has(Feature::Encryption))
        {
            *shared_at = std::time::Instant::now();
            return save_key(dir, &key);
        }
    }
    let is_due = |text: &String| !text.contains(&host_line()) || shared_at.elapsed() > KEY_LINGER;
    own.filter(is_due).map_or(Ok(()), |_| erase_key(dir))
}

pub fn erase_key(dir: &Path) -> io::Result<()> {
    nacre_keys::shred(&dir.join(KEY_FILE))
}

/// Stores a copy, unless it is empty because the stored one is current. Returns the tag of what is on
/// disk now.
fn save_copy(dir: &Path, tag: String, copy: &[u8]) -> io::Result<String> {
    let path = dir.join(COPY_FILE);
    if !copy.is_empty() {
        replace_binary_file(&path, copy).map_err(io::Error::other)?;
    }
    Ok(if path.is_file() { tag } else { String::new() })
}

/// Keeps the copy in an OSD's directory current, and reports to the monitors why it is not.
pub(crate) struct KeepCopy {
    pub host: WatchHost<WatchBoot>,
    request: RequestId,
    next_request: Instant,
    /// The tag of the copy that is on disk.
    tag: String,
    /// Requests in a row that got no reply, although a monitor sent other messages meanwhile.
    unanswered: u32,
    is_monitor_heard: bool,
    answers: SyncSender<(String, Bytes, Level)>,
    written: Receiver<io::Result<String>>,
}

impl KeepCopy {
    /// A thread writes the files, because a slow file system must not stop the OSD.
    pub fn new(host: WatchHost<WatchBoot>, dir: &Path) -> io::Result<KeepCopy> {
        let dir = dir.to_path_buf();
        let (answers, inbox) = sync_channel::<(String, Bytes, Level)>(1);
        let (done, written) = std::sync::mpsc::channel();
        std::thread::Builder::new().name("recovery-copy".into()).spawn(move || {
            let mut shared_at = std::time::Instant::now();
            for (tag, copy, level) in inbox {
                let saved = save_copy(&dir, tag, &copy).and_then(|tag| {
                    if !tag.is_empty() {
                        update_key(&dir, level, &mut shared_at)?;
                    }
                    Ok(tag)
                });
                let _ = done.send(saved);
            }
        })?;
        let request = RequestId { client: ClientId::claimed(nacre_process::random_u64()), seq: 0 };
        Ok(KeepCopy {
            host,
            request,
            next_request: Instant::ZERO,
            tag: String::new(),
            unanswered: 0,
            is_monitor_heard: false,
            answers,
            written,
        })
    }

    fn fail(&mut self, error: String) {
        if self.host.seen.recovery_copy_error != error {
            tracing::warn!("the copy of the monitors' state is not current: {error}");
            self.host.seen.recovery_copy_error = error;
        }
    }

    fn ask(&mut self, now: Instant, out: &mut Outbox<OsdEffect>) {
        match self.written.try_iter().last() {
            Some(Ok(tag)) => {
                self.tag = tag;
                self.host.seen.recovery_copy_error.clear();
            }
            Some(Err(error)) => self.fail(format!("cannot write {error}")),
            None => {}
        }
        self.unanswered += u32::from(std::mem::take(&mut self.is_monitor_heard));
        if self.unanswered > UNANSWERED_MAX {
            self.fail("the monitors do not reply to its requests".into());
        }
        self.next_request = now + RETRY_PERIOD;
        self.request.seq += 1;
        let json = RecoveryCopy { have: self.tag.clone() }.to_json();
        let packet = Packet::new(Epoch::ZERO, Command { json, ..Command::default() });
        // The report lets a monitor refuse the request if its state is older than the copy.
        let packet = self.host.machine.osd.with_report(packet);
        out.push(OsdEffect::Send { to: Address::AnyMon, packet: packet.request(self.request) });
    }

    fn answered(&mut self, now: Instant, message: &Message) {
        (self.unanswered, self.is_monitor_heard) = (0, false);
        let (code, text) = match message {
            Message::CommandReply(reply) if reply.code == ErrorCode::Ok as i32 => {
                let Ok(answer) = RecoveryCopy::answer(&reply.json) else {
                    return self.fail("the monitors' reply is malformed".into());
                };
                self.next_request = now + Duration::from_millis(answer.next_ms);
                // If the thread is busy, the next request gets the copy again.
                let _ = self.answers.try_send((
                    answer.tag,
                    reply.output.clone(),
                    self.host.machine.osd.map().level(),
                ));
                return;
            }
            Message::CommandReply(reply) => (reply.code, &reply.message),
            Message::Refused(refused) => (refused.code, &refused.message),
            _ => return,
        };
        // Without a quorum the state does not change.
        if ![ErrorCode::NoQuorum, ErrorCode::TryAgain].iter().any(|&passing| passing as i32 == code)
        {
            self.fail(format!("the monitors refuse its request: {text}"));
        }
    }

    /// Sends a request if one is due. Returns whether the event is the reply to one.
    pub fn handle(&mut self, now: Instant, event: &OsdEvent, out: &mut Outbox<OsdEffect>) -> bool {
        if now >= self.next_request {
            self.ask(now, out);
        }
        if let OsdEvent::Received { from, packet } = event
            && matches!(from.entity, EntityName::Mon(_))
        {
            if packet.request.client.number == self.request.client.number {
                self.answered(now, &packet.message);
                return true;
            }
            self.is_monitor_heard = true;
        }
        false
    }
}
