//! The handle of a cluster: what a driver steps, and where every operation starts.

use crate::objecter::{
    Ask, Call, Linger, LingerShared, Link, LinkShared, MonitorContact, Objecter, Owner,
    ServiceShared, Waiting,
};
use crate::slot::{Reply, Slot};
use crate::{ClientConfig, ClientEffect, ClientEvent, Pool, Result};
use nacre_admin::{fence, osd};
use nacre_maps::{AuthMap, Fence, FsMap, OsdMap};
use nacre_types::{
    ClientId, EntityName, Epoch, Instant, Machine, ObjectId, OsdId, Outbox, PgId, PoolId,
};
use nacre_wire::messages::{Command, CommandReply, LogLevel, PgAdmin, PgAdminReply};
use nacre_wire::op::{ObjectOp, OsdOp};
use nacre_wire::{Data, ErrorCode, ObjectName, OpError};
use std::cell::{Cell, RefCell};
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

/// A cluster, as one client sees it. Cheap to clone; belongs to one thread.
///
/// The driver passes every event to [`step`](Cluster::step), carries out
/// [`take_effects`](Cluster::take_effects), ticks at [`next_deadline`](Cluster::next_deadline), and
/// steps `Wake` whenever the waker it set was woken.
#[derive(Clone)]
pub struct Cluster {
    shared: Rc<Shared>,
}

struct Shared {
    objecter: RefCell<Objecter>,
    effects: RefCell<Outbox<ClientEffect>>,
    send_round: Cell<u64>,
    driver: RefCell<Option<Waker>>,
    /// Calls whose futures were dropped, and lingers whose handles were: forgotten at the next
    /// step.
    dropped_calls: RefCell<Vec<u64>>,
    dropped_lingers: RefCell<Vec<u64>>,
    timeout: Cell<Option<Duration>>,
    clock: RefCell<Option<Box<dyn Fn() -> Instant>>>,
    migration_observer: Cell<Option<MigrationObserver>>,
}

/// Called with an image's name and size when its migration begins. The result receives the
/// completed fraction, and is dropped when the migration ends or fails.
pub type MigrationObserver = fn(&str, u64) -> Box<dyn Fn(f64)>;

impl std::fmt::Debug for Cluster {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Cluster").finish_non_exhaustive()
    }
}

impl Cluster {
    /// A client that knows no map yet. Nothing is sent until a driver steps it.
    pub fn new(config: ClientConfig) -> Cluster {
        let timeout = Cell::new(config.timeout);
        let shared = Shared {
            objecter: RefCell::new(Objecter::new(config)),
            effects: RefCell::default(),
            send_round: Cell::new(0),
            driver: RefCell::default(),
            dropped_calls: RefCell::default(),
            dropped_lingers: RefCell::default(),
            timeout,
            clock: RefCell::default(),
            migration_observer: Cell::new(None),
        };
        Cluster { shared: Rc::new(shared) }
    }

    // What the driver uses.

    /// Gives the machine one event, and wakes the futures whose answers have come. Calls and
    /// watches that were dropped since the last step are forgotten first.
    pub fn step(&self, now: Instant, event: ClientEvent) {
        let Shared { objecter, effects, dropped_calls, dropped_lingers, .. } = &*self.shared;
        if !dropped_calls.borrow().is_empty() || !dropped_lingers.borrow().is_empty() {
            let mut objecter = objecter.borrow_mut();
            dropped_calls.take().into_iter().for_each(|call| objecter.cancel(call));
            dropped_lingers.take().into_iter().for_each(|linger| objecter.cancel_linger(linger));
        }
        objecter.borrow_mut().step(now, event, &mut effects.borrow_mut());
        std::iter::from_fn(|| objecter.borrow_mut().next_waker()).for_each(Waker::wake);
    }

    /// Like [`Cluster::take_effects`], in exchange for an empty outbox whose memory is used again.
    #[doc(hidden)]
    pub fn swap_effects(&self, empty: &mut Outbox<ClientEffect>) {
        self.shared.send_round.update(|round| round + 1);
        std::mem::swap(&mut *self.shared.effects.borrow_mut(), empty);
    }

    /// What to do now, in order.
    pub fn take_effects(&self) -> Vec<ClientEffect> {
        self.shared.send_round.update(|round| round + 1);
        self.shared.effects.borrow_mut().take()
    }

    /// When the driver has to tick at the latest; `None` if nothing waits for a time.
    pub fn next_deadline(&self) -> Option<Instant> {
        self.shared.objecter.borrow().next_deadline()
    }

    /// Says which CRUSH buckets contain this client, as pairs of type and name. It then reads data
    /// from the nearest replica, with the same consistency. Without a location, it reads from
    /// primaries. A bucket that the map lacks is near to no OSD.
    pub fn set_location(&self, location: Vec<(String, String)>) {
        self.shared.objecter.borrow_mut().nearest = crate::objecter::Nearest::new(location);
    }

    /// Before the first request: shows the monitors the history in an OSD's stored report.
    #[doc(hidden)]
    pub fn assume_report(&self, report: Vec<u8>) {
        self.shared.objecter.borrow_mut().assume_report(&report);
    }

    /// Lets [`now`](Cluster::now) read the driver's clock between steps. A process that was
    /// stopped may serve a request before its next step, and must see that its leases have expired.
    pub fn set_clock(&self, clock: impl Fn() -> Instant + 'static) {
        *self.shared.clock.borrow_mut() = Some(Box::new(clock));
    }

    /// Woken when the driver has to step `Wake`.
    pub fn set_waker(&self, waker: Waker) {
        *self.shared.driver.borrow_mut() = Some(waker);
    }

    /// Panics if an invariant of the machine does not hold. The simulator calls it after each
    /// event.
    pub fn check(&self) {
        self.shared.objecter.borrow().check();
    }

    // What everybody uses.

    /// Counts calls of [`take_effects`](Cluster::take_effects). A request that is started now does
    /// not leave the client before this number has changed.
    pub fn send_round(&self) -> u64 {
        self.shared.send_round.get()
    }

    /// The id of this run of the client, which all its requests carry.
    pub fn client_id(&self) -> ClientId {
        self.shared.objecter.borrow().config().client_id
    }

    /// This run of the client, as it is named to shut it out.
    pub fn run_name(&self) -> Fence {
        Fence::run(self.entity(), self.client_id().number)
    }

    /// The name that stands in this client's certificate, such as `client.admin`.
    pub fn entity(&self) -> EntityName {
        self.shared.objecter.borrow().config().entity.clone()
    }

    /// The id of the cluster that this client was configured for.
    pub fn fsid(&self) -> String {
        self.shared.objecter.borrow().config().fsid.clone()
    }

    /// Default deadline of everything started from here on; `None` waits for ever. Pools keep what
    /// they were made with.
    pub fn set_timeout(&self, timeout: Option<Duration>) {
        self.shared.timeout.set(timeout);
    }

    /// The default deadline of what is started from here on; `None` waits for ever.
    pub fn timeout(&self) -> Option<Duration> {
        self.shared.timeout.get()
    }

    /// With more than `count` sessions to OSDs, one that was opened for a command is closed after
    /// its reply. This bounds the memory of a client that queries every OSD.
    pub fn limit_command_sessions(&self, count: usize) {
        self.shared.objecter.borrow_mut().command_sessions_max = count;
    }

    /// For the driver: names the OSD of a session before it reports that session as closed. The end
    /// of an unknown session resends the requests to every OSD that has not replied yet.
    pub fn identify_session(&self, session: nacre_wire::SessionId, osd: nacre_types::OsdId) {
        self.shared.objecter.borrow_mut().sessions.insert(session, osd);
    }

    /// The newest osdmap there is here.
    pub fn current_osdmap(&self) -> Option<Rc<OsdMap>> {
        self.shared.objecter.borrow().osdmap()
    }

    /// The osdmap, once there is one.
    pub async fn osdmap(&self) -> Result<Rc<OsdMap>> {
        if let Some(map) = self.current_osdmap() {
            return Ok(map);
        }
        self.wait_for_map(Epoch::ZERO).await
    }

    /// An osdmap of that epoch or a later one.
    pub async fn wait_for_map(&self, epoch: Epoch) -> Result<Rc<OsdMap>> {
        self.call(Ask::Map(epoch), self.timeout()).await?;
        Ok(self.current_osdmap().expect("a map was waited for"))
    }

    /// The newest fsmap there is here.
    pub fn current_fsmap(&self) -> Option<Rc<FsMap>> {
        self.shared.objecter.borrow().fsmap()
    }

    /// The fsmap, once there is one that is newer than `after`.
    pub async fn fsmap_after(&self, after: Epoch, timeout: Option<Duration>) -> Result<Rc<FsMap>> {
        self.call(Ask::FsMap(after), timeout).await?;
        Ok(self.current_fsmap().expect("an fsmap was waited for"))
    }

    /// Who there is and what each may do. Only metadata servers are told.
    pub fn authmap(&self) -> Option<Rc<AuthMap>> {
        self.shared.objecter.borrow().authmap()
    }

    /// Turns to another monitor, if there is one: the present one does not answer.
    pub fn leave_monitor(&self) {
        self.shared.objecter.borrow_mut().leave_monitor();
        self.wake_driver();
    }

    /// For a mount without a metadata server, which calls it repeatedly: the fsmap may be outdated.
    pub(crate) fn search_fsmap(&self) {
        self.shared.objecter.borrow_mut().search_fsmap();
        self.wake_driver();
    }

    /// Monitors as last heard, by name and address: at first those of the configuration.
    pub fn monitors(&self) -> Vec<(String, String)> {
        let objecter = self.shared.objecter.borrow();
        match objecter.monmap() {
            Some(map) => {
                map.mons.iter().map(|(name, info)| (name.clone(), info.address.clone())).collect()
            }
            None => objecter.config().mons.clone(),
        }
    }

    /// A command to the monitors, as JSON with a `prefix`. Where it changed the osdmap, that map is
    /// here afterwards. A destructive command is checked first: see [`nacre_admin::guard`].
    pub async fn command(
        &self,
        json: impl Into<String>,
        input: impl Into<bytes::Bytes>,
    ) -> Result<CommandReply> {
        self.send_command(self.guard(json.into()).await?, input.into()).await
    }

    /// Sends a command without checking it.
    pub(crate) async fn send_command(
        &self,
        json: String,
        input: bytes::Bytes,
    ) -> Result<CommandReply> {
        let ask = Ask::Monitors(Command { json, input });
        let Reply::Command(reply) = self.call(ask, self.timeout()).await? else {
            return Err(mixed_up());
        };
        if reply.epoch > 0 {
            self.wait_for_map(Epoch(reply.epoch)).await?;
        }
        Ok(reply)
    }

    /// Gives the monitors a command and reads their answer.
    pub async fn ask<C: nacre_admin::Command>(&self, command: &C) -> Result<C::Answer> {
        let reply = self.command(command.to_json(), "").await?;
        C::answer(&reply.json)
            .map_err(|misread| OpError::new(ErrorCode::Internal, misread.to_string()))
    }

    /// A question or order for one OSD: `status`, `dump ops`, ...
    pub async fn osd_admin(&self, osd: OsdId, command: &str, json: &str) -> Result<PgAdminReply> {
        let admin = PgAdmin { command: command.into(), json: json.into() };
        self.admin(Ask::Osd { osd, admin }).await
    }

    /// The same at an address of one's own knowledge, whatever the map says (an OSD that is down
    /// may yet run), and not waiting for longer than that.
    pub async fn osd_admin_at(
        &self,
        osd: OsdId,
        address: &str,
        command: &str,
        json: &str,
        timeout: Duration,
    ) -> Result<PgAdminReply> {
        let admin = PgAdmin { command: command.into(), json: json.into() };
        let ask = Ask::OsdAt { osd, address: address.into(), admin };
        let Reply::Admin(reply) = self.call(ask, Some(timeout)).await? else {
            return Err(mixed_up());
        };
        Ok(reply)
    }

    /// A question to the monitors that is given up after that time.
    pub async fn ask_within<C: nacre_admin::Command>(
        &self,
        question: &C,
        timeout: Duration,
    ) -> Result<C::Answer> {
        let reply = self.ask_monitors(&question.to_json(), timeout).await?;
        C::answer(&reply.json)
            .map_err(|misread| OpError::new(ErrorCode::Internal, misread.to_string()))
    }

    /// Like [`Cluster::ask_within`], for a question as JSON with a `prefix`.
    pub async fn ask_monitors(&self, json: &str, timeout: Duration) -> Result<CommandReply> {
        let json = self.guard(json.into()).await?;
        let ask = Ask::Monitors(Command { json, input: bytes::Bytes::new() });
        match self.call(ask, Some(timeout)).await? {
            Reply::Command(reply) => Ok(reply),
            _ => Err(mixed_up()),
        }
    }

    /// A question or order for a PG's primary: `query`, `scrub`, `repair`, ...
    pub async fn pg_admin(&self, pg: PgId, command: &str, json: &str) -> Result<PgAdminReply> {
        let admin = PgAdmin { command: command.into(), json: json.into() };
        self.admin(Ask::PgAdmin { pg, admin }).await
    }

    async fn admin(&self, ask: Ask) -> Result<PgAdminReply> {
        let Reply::Admin(reply) = self.call(ask, self.timeout()).await? else {
            return Err(mixed_up());
        };
        Ok(reply)
    }

    /// Reports the progress of migrations, which any use of an image in an old format may start.
    pub fn observe_migrations(&self, observer: MigrationObserver) {
        self.shared.migration_observer.set(Some(observer));
    }

    pub(crate) fn migration_observer(&self) -> Option<MigrationObserver> {
        self.shared.migration_observer.get()
    }

    /// All pools, by name.
    pub async fn pools(&self) -> Result<Vec<(PoolId, String)>> {
        let map = self.osdmap().await?;
        let mut pools: Vec<_> =
            user_pools(&map).map(|(id, pool)| (id, pool.name.clone())).collect();
        pools.sort_by(|a, b| a.1.cmp(&b.1));
        Ok(pools)
    }

    /// A handle of the pool of that name, in its default namespace. If the osdmap here lacks it,
    /// the monitors are asked for a newer one before the answer is `NotFound`.
    pub async fn pool(&self, name: &str) -> Result<Pool> {
        let mut map = self.osdmap().await?;
        if map.pool_by_name(name).is_none() {
            map = self.latest_osdmap().await?;
        }
        if let Some((id, pool)) = user_pools(&map).find(|(_, pool)| pool.name == name) {
            return Ok(Pool::new(self.clone(), id, &pool.name));
        }
        let known: Vec<&str> =
            user_pools(&map).map(|(_, pool)| pool.name.as_str()).take(20).collect();
        let hint = match known.is_empty() {
            true => "there are no pools yet".into(),
            false => format!("there are: {}", known.join(", ")),
        };
        Err(OpError::new(ErrorCode::NotFound, format!("there is no pool '{name}' ({hint})")))
    }

    /// Like [`Cluster::pool`], by the pool's number. An outdated map never causes `NotFound`.
    pub async fn pool_of_id(&self, id: PoolId) -> Result<Pool> {
        let mut map = self.osdmap().await?;
        if id > map.last_pool() {
            map = self.confirmed_osdmap().await?;
        }
        let found = map.pool(id).filter(|pool| pool.shards_of().is_none());
        let missing = || OpError::new(ErrorCode::NotFound, format!("there is no pool {}", id.0));
        Ok(Pool::new(self.clone(), id, &found.ok_or_else(missing)?.name))
    }

    /// The osdmap that the monitors have now. It fails if they do not reply.
    pub async fn latest_osdmap(&self) -> Result<Rc<OsdMap>> {
        match self.confirmed_osdmap().await {
            // A client that may not ask learns the monitors' epoch from their refusal.
            Err(error) if error.code == ErrorCode::NotPermitted => {
                let newest = self.shared.objecter.borrow().newest_epoch();
                self.wait_for_map(newest).await
            }
            latest => latest,
        }
    }

    async fn confirmed_osdmap(&self) -> Result<Rc<OsdMap>> {
        self.wait_for_map(Epoch(self.ask(&osd::Stat {}).await?.epoch)).await
    }

    /// Shuts a client out: OSDs refuse whatever it still sends. Answers once the map that says so
    /// is here.
    pub async fn blocklist_add(&self, who: &Fence, duration: Duration) -> Result<()> {
        let expire = Some(duration.as_secs().max(1));
        self.ask(&fence::Add { client: who.clone().into(), expire }).await.map(drop)
    }

    /// Takes a fence off the blocklist. Answers once the map that says so is here.
    pub async fn blocklist_remove(&self, who: &Fence) -> Result<()> {
        self.ask(&fence::Rm { client: who.clone().into() }).await
    }

    /// Clients shut out, with the wall time until when, in milliseconds.
    pub async fn blocklist(&self) -> Result<Vec<(Fence, u64)>> {
        let map = self.osdmap().await?;
        Ok(map.blocklist().iter().map(|(who, &until)| (who.clone(), until)).collect())
    }

    /// Lets time pass, by the driver's clock.
    pub async fn sleep(&self, duration: Duration) {
        // A pause cannot fail; if the cluster handle goes away the future is never polled again.
        let _ = self.call(Ask::Sleep, Some(duration)).await;
    }

    /// Everything that waits for an answer, oldest first.
    pub fn waiting(&self) -> Vec<Waiting> {
        self.shared.objecter.borrow().waiting()
    }

    /// When the monitors were last heard, and why they cannot be reached if that is so.
    pub fn monitor_contact(&self) -> MonitorContact {
        self.shared.objecter.borrow().monitor_contact()
    }

    /// Object operations on the wire, and their bytes of payload.
    pub fn inflight(&self) -> (usize, usize) {
        self.shared.objecter.borrow().inflight()
    }

    /// The driver's clock; as of its last step, unless it has [set one](Cluster::set_clock).
    pub fn now(&self) -> Instant {
        let clock = self.shared.clock.borrow();
        clock.as_ref().map_or_else(|| self.shared.objecter.borrow().now(), |clock| clock())
    }

    /// Wall time as last told, in milliseconds: for stamps only.
    pub fn wall_ms(&self) -> u64 {
        self.shared.objecter.borrow().wall_ms()
    }

    /// The same in nanoseconds.
    pub fn wall_ns(&self) -> i64 {
        let objecter = self.shared.objecter.borrow();
        let (ms, now) = (objecter.wall_ms(), objecter.now());
        ((ms - now.as_millis()) * 1_000_000 + self.now().0) as i64
    }

    /// A name that nobody else gives to anything, ever.
    pub fn unique_id(&self) -> [u8; 16] {
        let halves = [self.client_id().number ^ self.random(), self.random()];
        let mut id = [0; 16];
        id[..8].copy_from_slice(&halves[0].to_be_bytes());
        id[8..].copy_from_slice(&halves[1].to_be_bytes());
        id
    }

    /// From the seeded generator.
    pub fn random(&self) -> u64 {
        self.shared.objecter.borrow_mut().random()
    }

    pub(crate) fn call(&self, ask: Ask, timeout: Option<Duration>) -> CallFuture {
        self.call_under(ask, timeout, None)
    }

    pub(crate) fn call_under(
        &self,
        ask: Ask,
        timeout: Option<Duration>,
        lease: Option<u64>,
    ) -> CallFuture {
        let slot = Slot::new();
        let mut call = Call::new(ask, Owner::Future(slot.clone()), timeout);
        call.lease = lease;
        let seq = self.shared.objecter.borrow_mut().submit(call);
        self.wake_driver();
        CallFuture { cluster: self.clone(), seq, slot, done: false }
    }

    /// An operation on an object; failures of the object's are in the reply.
    pub(crate) fn operate(
        &self,
        object: ObjectId,
        op: OsdOp,
        data: Data,
        timeout: Option<Duration>,
        lease: Option<u64>,
    ) -> CallFuture {
        let op = Box::new(OsdOp { object: Some(ObjectName::from(&object)), ..op });
        self.call_under(Ask::Object { object, op, data }, timeout, lease)
    }

    /// Prepares something to be said again and again; begins with [`LingerHandle::begin`].
    pub(crate) fn linger(
        &self,
        id: u64,
        object: ObjectId,
        op: ObjectOp,
        is_watch: bool,
        holds: Duration,
    ) -> LingerHandle {
        let shared = Rc::new(LingerShared::default());
        let linger = Linger {
            object,
            op,
            is_watch,
            period: holds / 3,
            holds,
            shared: shared.clone(),
            next: Instant::MAX,
            call: None,
            interrupted: false,
            route: None,
            stamping: None,
        };
        self.shared.objecter.borrow_mut().add_linger(id, linger);
        LingerHandle { cluster: self.clone(), id, shared }
    }

    pub(crate) fn new_linger_id(&self) -> u64 {
        self.shared.objecter.borrow_mut().new_linger_id()
    }

    pub(crate) fn ack_notify(
        &self,
        object: &ObjectId,
        notify_id: u64,
        cookie: u64,
        reply: bytes::Bytes,
    ) {
        self.shared.objecter.borrow_mut().ack_notify(object, notify_id, cookie, reply);
        self.wake_driver();
    }

    /// Has the driver write a line into the log.
    pub fn log(&self, level: LogLevel, text: String) {
        self.shared.effects.borrow_mut().push(ClientEffect::Log { level, text });
        self.wake_driver();
    }

    /// Sends a message that gets no reply to any monitor. It may be lost.
    pub(crate) fn send_to_monitor(&self, message: nacre_wire::Message) {
        let epoch = self.current_osdmap().map_or(Epoch::ZERO, |map| map.epoch());
        let (to, packet) = (nacre_wire::Address::AnyMon, nacre_wire::Packet::new(epoch, message));
        self.shared.effects.borrow_mut().push(ClientEffect::Send { to, packet });
        self.wake_driver();
    }

    /// Sends a command to a metadata server once. The result receives the reply.
    pub(crate) fn send_to_server(
        &self,
        name: &str,
        address: &str,
        command: impl Into<nacre_wire::Message>,
    ) -> Rc<LinkShared> {
        let Shared { objecter, effects, .. } = &*self.shared;
        let reply = objecter.borrow_mut().send_to_server(
            name,
            address,
            command.into(),
            &mut effects.borrow_mut(),
        );
        self.wake_driver();
        reply
    }

    pub(crate) fn add_link(&self, name: &str, address: &str) -> Rc<LinkShared> {
        let shared = Rc::new(LinkShared::default());
        let link = Link { address: address.into(), shared: shared.clone(), session: None };
        self.shared.objecter.borrow_mut().add_link(name.into(), link);
        shared
    }

    pub(crate) fn add_service(&self, fs: u32, service: Rc<ServiceShared>) {
        self.shared.objecter.borrow_mut().add_service(fs, service);
    }

    pub(crate) fn wake_driver(&self) {
        let waker = self.shared.driver.borrow().clone();
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

pub(crate) fn mixed_up() -> OpError {
    OpError::new(ErrorCode::Internal, "the reply does not match the request")
}

/// Waits for one call. Dropping it forgets the call: what was sent may or may not take effect,
/// once.
pub(crate) struct CallFuture {
    cluster: Cluster,
    seq: u64,
    slot: Rc<Slot>,
    done: bool,
}

impl Future for CallFuture {
    type Output = Result<Reply>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<Reply>> {
        let poll = self.slot.poll(cx.waker());
        self.done = poll.is_ready();
        poll
    }
}

impl Drop for CallFuture {
    fn drop(&mut self) {
        if !self.done {
            self.cluster.shared.dropped_calls.borrow_mut().push(self.seq);
            self.cluster.wake_driver();
        }
    }
}

/// Keeps a watch or lease renewed while it lives; its end is also the OSD's end of it.
pub(crate) struct LingerHandle {
    pub(crate) cluster: Cluster,
    pub(crate) id: u64,
    pub(crate) shared: Rc<LingerShared>,
}

impl LingerHandle {
    /// Makes a lease confirm the barriers of its pool. Returns the lock's first description.
    pub(crate) fn stamp(&self, stamping: crate::objecter::barrier::Stamping) -> Option<String> {
        self.cluster.shared.objecter.borrow_mut().stamp_linger(self.id, stamping)
    }

    /// It has been said for the first time. It is renewed at once: the PG may have moved since.
    pub(crate) fn begin(&self, valid_until: Instant) {
        self.shared.valid_until.set(valid_until);
        self.cluster.shared.objecter.borrow_mut().begin_linger(self.id);
        self.cluster.wake_driver();
    }
}

impl Drop for LingerHandle {
    fn drop(&mut self) {
        self.cluster.shared.dropped_lingers.borrow_mut().push(self.id);
        self.cluster.wake_driver();
    }
}

/// All pools but those that place the shards of others.
fn user_pools(map: &OsdMap) -> impl Iterator<Item = (PoolId, &nacre_maps::Pool)> {
    map.pools().filter(|(_, pool)| pool.shards_of().is_none())
}
