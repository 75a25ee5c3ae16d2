//! Ownership: a lease on the header that shuts out whoever held it before.
//!
//! A lock on the header does not reach the data objects. So the former owner is stopped first: from
//! then on no OSD takes anything of the image that it still has under way; what else that client
//! does goes on. A silent owner is stopped by the pool's [lease barrier](super::barrier). One that is
//! alive, or of an older release, gets an entry in the blocklist. And an owner whose lease has run
//! out by its own clock sends nothing until it has renewed it (see `Pool::under_lease`).
//!
//! The monitors limit the entries of one credential. When they pile up, a silent owner that has lost
//! several images already is fenced as a whole, which replaces its fences of single images.

use super::header::Header;
use super::{OpenOptions, barrier, printable};
use crate::locks::break_op;
use crate::objecter::barrier::{STAMP_MARK, Stamping};
use crate::{ErrorCode, Lease, LockRequest, Object, ObjectRequest, OpError, Result};
use nacre_maps::{Fence, OsdMap};
use nacre_types::Epoch;
use nacre_types::wording::place_without_pid;
use nacre_wire::op::LockHolder;
use std::fmt;
use std::time::Duration;

pub(super) const OWNER_LOCK: &str = "owner";
/// How long an image stays its owner's when that has died: long enough for a failover, short enough
/// to wait for.
pub const OWNER_LEASE: Duration = Duration::from_secs(30);
/// A blocklisted client is a run that is over, or should be: a day is longer than any packet lives.
const BLOCKLIST_DURATION: Duration = Duration::from_secs(24 * 3600);
/// Pauses between looks while another owner is waited for: one that ends in order is gone in a
/// moment.
const RETRY_PERIOD_MIN: Duration = Duration::from_millis(20);
const RETRY_PERIOD_MAX: Duration = Duration::from_secs(1);
/// How often somebody else may take the lock between a look and our request before that counts as a
/// failure.
const RACES_MAX: usize = 10;
/// Most bytes of what an opening says of itself: a lock's description holds 256, and time,
/// process and stamp stand before it.
const PLACE_BYTES_MAX: usize = 150;
const PROCESS_BYTES_MAX: usize = 80;
/// Image fences of one credential from which on silent instances are fenced as a whole: a quarter
/// of the monitors' limit.
const IMAGE_FENCES_MANY: usize = 250;
/// Images that a silent instance must have lost before that. One expired lease may be a stall.
const IMAGES_LOST_MIN: usize = 4;

/// Who else may write to an image while it is open for writing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Ownership {
    /// Nobody.
    Alone,
    /// Whoever shares it too: for file systems that are made for several machines at once.
    Shared,
}

/// Who has an image open for writing.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ImageOwner {
    pub who: Fence,
    /// What it said of itself, see [`OpenOptions::place`]; may be empty.
    pub place: String,
    process: String,
    /// The lease barrier that it has confirmed, if it knows of barriers.
    pub(super) stamp: Option<Epoch>,
    /// Since when, in milliseconds of wall time.
    pub since_ms: u64,
    /// After that time without a word from it, others may have the image; zero if they may now.
    pub lease_left: Duration,
}

impl ImageOwner {
    pub(super) fn of(holder: &LockHolder) -> Result<ImageOwner> {
        let bad = |e| {
            OpError::new(ErrorCode::Io, format!("the holder of an image's lock is damaged: {e}"))
        };
        let entity = holder.entity.parse().map_err(bad)?;
        let mut description = holder.description.splitn(3, ' ');
        let mut next = || description.next().unwrap_or_default();
        let (since, process, place) = (next(), next(), next());
        let (process, stamp) = process.rsplit_once(STAMP_MARK).unwrap_or((process, ""));
        Ok(ImageOwner {
            stamp: stamp.parse().ok().map(Epoch),
            who: Fence::run(entity, holder.client),
            place: printable(place),
            process: process.into(),
            since_ms: since.parse().unwrap_or(0),
            lease_left: Duration::from_millis(holder.remaining_ms),
        })
    }

    /// Whether its process is certainly dead, see [`OpenOptions::is_over`].
    pub(super) fn is_over(&self, judge: Option<fn(&str) -> bool>) -> bool {
        judge.is_some_and(|is_over| is_over(&self.process))
    }

    /// `client.k8s:1f2e (nacre nbd serve on node7, process 812), for 3 h`.
    pub fn sentence(&self, now_ms: u64) -> String {
        let age = match self.since_ms {
            0 => String::new(),
            since => format!(", for {}", rough(now_ms.saturating_sub(since) / 1000)),
        };
        let dead = if self.lease_left.is_zero() { ", silent since its lease ended" } else { "" };
        format!("{self}{age}{dead}")
    }
}

impl fmt::Display for ImageOwner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.who)?;
        if self.place.is_empty() { Ok(()) } else { write!(f, " ({})", self.place) }
    }
}

/// A time as people say it: one unit is enough.
fn rough(seconds: u64) -> String {
    match seconds {
        0..120 => format!("{seconds} s"),
        120..7200 => format!("{} min", seconds / 60),
        7200..172_800 => format!("{} h", seconds / 3600),
        _ => format!("{} days", seconds / 86_400),
    }
}

/// Everybody who has the image open for writing, or had when it died.
pub(super) async fn owners(object: &Object) -> Result<Vec<ImageOwner>> {
    object.lock_holders(OWNER_LOCK).await?.iter().map(ImageOwner::of).collect()
}

pub(super) async fn acquire(
    object: &Object,
    image: &str,
    ownership: Ownership,
    options: &OpenOptions,
) -> Result<Lease> {
    let cluster = object.pool().cluster();
    let shared = ownership == Ownership::Shared;
    let cookie = format!("{:016x}", cluster.random());
    let (mut waited, mut pause, mut races) = (Duration::ZERO, RETRY_PERIOD_MIN, 0);
    let mut succeeds = !options.as_successor;
    'look: loop {
        let mut in_the_way = None;
        // A successor replaces its predecessor in one step. Otherwise it could die with the image
        // unlocked, or miss another owner in between.
        let mut former: Option<ObjectRequest> = None;
        let holders = object.lock_holders(OWNER_LOCK).await?;
        if !succeeds {
            let owners = holders.iter().map(ImageOwner::of).collect::<Result<Vec<_>>>()?;
            if !owners.iter().any(|owner| is_former(owner, options)) {
                let text = format!("image '{image}' was taken over by another client");
                return Err(OpError::new(ErrorCode::Fenced, text));
            }
            succeeds = true;
        }
        for holder in holders {
            let owner = ImageOwner::of(&holder)?;
            let here = owner.who == cluster.run_name();
            let is_silent = holder.expired || owner.is_over(options.is_over);
            match is_silent {
                false if shared && holder.shared => {}
                false if here => {
                    let text = format!("image '{image}' is open in this client already");
                    return Err(OpError::new(ErrorCode::Busy, text));
                }
                false if !options.take_over => in_the_way = Some(owner),
                // A former opening here: whoever shuts out itself is of no more use.
                true if here => take(object, &holder).await?,
                _ => {
                    let breaking = depose(object, &holder, is_silent).await.map_err(|error| {
                        let text = format!(
                            "image '{image}' cannot be taken over until {owner} is fenced: {}",
                            error.message
                        );
                        OpError::new(error.code, text)
                    })?;
                    let is_predecessor = options.as_successor && is_former(&owner, options);
                    match breaking {
                        Some(breaking) if is_predecessor && former.is_none() => {
                            former = Some(breaking);
                        }
                        Some(breaking) if run_break(object, breaking.clone()).await? => {}
                        // It has renewed its lock, or another owner has.
                        _ if races < RACES_MAX => {
                            races += 1;
                            succeeds = !options.as_successor;
                            continue 'look;
                        }
                        _ => in_the_way = Some(owner),
                    }
                }
            }
        }
        if let Some(owner) = in_the_way {
            if waited >= options.wait {
                return Err(in_use(image, &owner, cluster.wall_ms()));
            }
            cluster.sleep(pause).await;
            waited += pause;
            pause = (pause * 2).min(RETRY_PERIOD_MAX);
            continue;
        }
        let before =
            format!("{} {}", cluster.wall_ms(), shortened(&options.process, PROCESS_BYTES_MAX));
        let after = format!(" {}", shortened(&options.place, PLACE_BYTES_MAX));
        let request = LockRequest {
            shared,
            duration: Some(OWNER_LEASE),
            description: format!("{before}{after}"),
            ..LockRequest::exclusive(OWNER_LOCK, &cookie)
        };
        let stamping = Stamping::new((before, after), Header::newest_snapshot_query());
        let replaces: bool = former.is_some();
        let is_race = |code: ErrorCode| {
            code == ErrorCode::Busy
                || matches!(code, ErrorCode::NotFound | ErrorCode::Canceled) && replaces
        };
        match object.lease_after(former.unwrap_or_default(), request, Some(stamping)).await {
            // Somebody was faster: the next look says who.
            Err(error) if is_race(error.code) && races < RACES_MAX => {
                races += 1;
                succeeds = !options.as_successor;
            }
            result => return result,
        }
    }
}

/// Whether an owner is a process of this machine that did what this one does. It may still be about
/// to end.
fn is_former(owner: &ImageOwner, options: &OpenOptions) -> bool {
    // The machine's run and the namespace of processes.
    let machine = |process: &str| process.splitn(3, '/').take(2).collect::<Vec<_>>().join("/");
    place_without_pid(&owner.place) == place_without_pid(&options.place)
        && machine(&owner.process) == machine(&options.process)
}

fn in_use(image: &str, owner: &ImageOwner, now_ms: u64) -> OpError {
    let text = format!(
        "image '{image}' is open for writing by {}: end or unmap that first, or take the image over; \
         if that client is dead, wait {} s",
        owner.sentence(now_ms),
        owner.lease_left.as_secs() + 1
    );
    OpError::new(ErrorCode::Busy, text)
}

fn shortened(text: &str, bytes_max: usize) -> &str {
    let mut end = text.len().min(bytes_max);
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    &text[..end]
}

/// After this nothing of the image that the client still has under way takes effect.
pub(super) async fn shut_out(header: &Object, who: &Fence) -> Result<()> {
    fence(header, who, false).await
}

/// Stops an owner's writes, and returns the request that then takes its lock. `None` if a silent
/// owner has turned out to be alive.
async fn depose(
    header: &Object,
    holder: &LockHolder,
    is_silent: bool,
) -> Result<Option<ObjectRequest>> {
    let (owner, breaking) = (ImageOwner::of(holder)?, break_op(OWNER_LOCK, holder));
    if !is_silent || !barrier::hold_back(header.pool(), &owner).await? {
        fence(header, &owner.who, is_silent).await?;
        return Ok(Some(ObjectRequest::new().op(breaking)));
    }
    // A renewal after the barrier would let it write again, so the lock must be as it was seen.
    let seen = barrier::still_silent(header, std::slice::from_ref(holder)).await?;
    Ok(seen.map(|version| ObjectRequest::new().assert_version(version).op(breaking)))
}

/// False if the header has changed since the request was made.
async fn run_break(header: &Object, breaking: ObjectRequest) -> Result<bool> {
    match header.run(breaking).await {
        Err(error) if error.code == ErrorCode::Canceled => Ok(false),
        result => crate::if_found(result).map(|_| true),
    }
}

/// Whether to fence a silent instance as a whole, and not only off one more image.
fn prefers_whole_fence(map: &OsdMap, who: &Fence) -> bool {
    let all = map.blocklist().keys();
    let images = all.filter(|set| set.entity == who.entity && set.series.is_some());
    let lost = images.clone().filter(|set| set.run == who.run).count();
    map.blocklist().contains_key(who)
        || lost >= IMAGES_LOST_MIN && images.count() >= IMAGE_FENCES_MANY
}

/// Fences an owner off the image. One that still renews its lease is never fenced as a whole.
async fn fence(header: &Object, who: &Fence, is_silent: bool) -> Result<()> {
    let (pool, cluster) = (header.pool(), header.pool().cluster());
    let header = header.id()?;
    let image = header.series().map_or_else(|| who.clone(), |image| who.clone().of_series(image));
    let is_whole = is_silent && prefers_whole_fence(&*cluster.osdmap().await?, who);
    let (first, second) = if is_whole { (who, &image) } else { (&image, who) };
    match cluster.blocklist_add(first, BLOCKLIST_DURATION).await {
        // Each of the two kinds has a limit of its own.
        Err(error) if is_silent && error.code == ErrorCode::NotPermitted => {
            cluster.blocklist_add(second, BLOCKLIST_DURATION).await?;
        }
        added => added?,
    }
    barrier::reach_primaries(pool).await
}

async fn take(object: &Object, holder: &LockHolder) -> Result<()> {
    match object.break_lock(OWNER_LOCK, holder).await {
        Err(error) if error.code == ErrorCode::NotFound => Ok(()),
        result => result,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn owners_are_named_in_a_sentence() {
        let holder = |description: &str| LockHolder {
            client: 0x1f2e,
            entity: "client.k8s".into(),
            description: description.into(),
            remaining_ms: 1,
            ..LockHolder::default()
        };
        let sentence = |description: &str, now_ms| {
            ImageOwner::of(&holder(description)).unwrap().sentence(now_ms)
        };
        assert_eq!(
            sentence("1000 a/1 nacre nbd on n\u{1b}7", 3 * 3_600_000 + 1000),
            "client.k8s:1f2e (nacre nbd on n7), for 3 h"
        );
        let stamped = ImageOwner::of(&holder("1000 a/1/\u{1f}17 nbd")).unwrap();
        assert_eq!((&*stamped.process, stamped.stamp), ("a/1", Some(Epoch(17))));
        assert_eq!(sentence("5000  ", 1000), "client.k8s:1f2e, for 0 s");
        assert_eq!(sentence("", 1000), "client.k8s:1f2e");
        assert_eq!(shortened(&"ü".repeat(150), 151).len(), 150);
    }
}

impl super::Image {
    /// Fences one owner, and breaks its lock. `NotFound` if it is no owner.
    pub async fn evict_owner(&self, who: &Fence) -> Result<()> {
        self.check_writable()?;
        let header = self.header_object();
        if *who == self.pool().cluster().run_name() {
            return Err(OpError::new(ErrorCode::InvalidArgument, "a client cannot fence itself"));
        }
        for holder in header.lock_holders(OWNER_LOCK).await? {
            if ImageOwner::of(&holder)?.who == *who {
                if (holder.expired || ImageOwner::of(&holder)?.is_over(self.inner.is_over))
                    && let Some(breaking) = depose(&header, &holder, true).await?
                    && run_break(&header, breaking).await?
                {
                    return Ok(());
                }
                shut_out(&header, who).await?;
                return take(&header, &holder).await;
            }
        }
        Err(OpError::new(ErrorCode::NotFound, format!("{who} does not own '{}'", self.name())))
    }
}
