//! How release 0.3.0 encodes its extensions: each inside an older message that it does not belong to.
//!
//! These bytes are frozen, and nothing is added here. `docs/internals/upgrades.md` has a table of
//! them. The two that lie inside an index call are encoded by `legacy.rs` of `nacre-index`.
//!
//! The senders below ask for no level. Earlier releases skip these encodings, or the feature's own
//! level check keeps them from being sent.

use crate::bodies::*;
use crate::receive::{Receiver, verified};
use crate::{Body, Error, Kind};
use nacre_erasure::messages::{ShardMessage, ShardReport};
use nacre_history::{Heads, Notice, Offer, Rejoin, Report, Standing};
use nacre_index::{LogAsk, Stamp};
use nacre_types::{EntityKind, Epoch, dev_assert};
use nacre_wire::messages::{
    Command, CommandReply, HostState, MonForward, OsdBoot, Pong, RepOp, Subscribe,
};
use nacre_wire::op::{ObjectOpKind, OsdOp};
use nacre_wire::{Data, Message, Packet};
use prost::Message as _;
use std::collections::BTreeMap;

/// No PG has this interval. A `RepOp` of it has a [`ShardMessage`] in place of its transaction.
const SHARD_INTERVAL: u64 = 0;
/// No OSD has this ID. A `Pong` from it has an [`Exchange`] as its payload.
const EXCHANGE_SENDER: u32 = u32::MAX;
/// The key of [`BadLinks`] in a boot's metadata.
const LINKS_KEY: &str = "links";
const LINK_LETTERS: [(char, LinkState); 3] =
    [('h', LinkState::Holding), ('u', LinkState::Untested), ('x', LinkState::Cut)];
/// The key of a [`Seal`] among a monitor's unreachable daemons.
const SEAL_KEY: &str = "seal";
const OFFER_COMMAND: &str = r#"{"prefix":"history offer"}"#;
const REJOIN_COMMAND: &str = r#"{"prefix":"history rejoin"}"#;

// Receiving.

/// Whether the message is a read, a write or a reply that can have no extension. It neither decodes
/// nor allocates, because every request of the data path passes here.
#[inline]
pub(crate) fn is_plain_io(message: &Message) -> bool {
    match message {
        Message::OsdOp(op) => index_calls(op).next().is_none(),
        Message::OsdOpReply(_) => true,
        Message::RepOp(op) => op.interval != SHARD_INTERVAL,
        _ => false,
    }
}

#[inline]
fn index_calls(op: &OsdOp) -> impl Iterator<Item = &nacre_index::Call> {
    op.ops.iter().filter_map(|op| match &op.kind {
        Some(ObjectOpKind::Index(call)) => Some(&**call),
        _ => None,
    })
}

/// Reads the extensions of a released message. `has_payload` says that the payload is verified, and
/// has more than the carrier's fields.
pub(crate) fn read_message(
    message: &Message,
    payload: &Data,
    has_payload: bool,
    into: &mut Receiver,
) -> Result<(), Error> {
    if has_payload {
        for &kind in kinds_in_payload(message, into.from) {
            // The carrier's field takes the place of the one that is implied here.
            if !into.has(kind) {
                into.decode(kind, payload.bytes.clone())?;
            }
        }
    }

    match message {
        Message::RepOp(op) if op.interval == SHARD_INTERVAL => {
            into.decode(Kind::ShardMessage, op.transaction.clone())
        }
        Message::Pong(pong) if pong.from == EXCHANGE_SENDER => into.add(Kind::Exchange, || {
            let bytes = has_payload.then(|| payload.bytes.clone()).ok_or("it is empty")?;
            Ok(Exchange::decode(bytes).map_err(|error| error.to_string())?.into())
        }),
        Message::MonForward(forward) if forward.kind == relayed_kind() => {
            let bytes = verified(message, payload)?;
            into.add(Kind::RelayedReport, || {
                let report = (!bytes.is_empty()).then(|| Report::decode(bytes)).transpose();
                let report = report.map_err(|error| error.to_string())?;
                let MonForward { entity, first_issue, .. } = forward.clone();
                Ok(RelayedReport { entity, first_issue, report }.into())
            })
        }
        Message::Command(command) if command.json == OFFER_COMMAND => {
            add_required::<Offer>(command, into)
        }
        Message::Command(command) if command.json == REJOIN_COMMAND => {
            add_required::<RejoinRequest>(command, into)
        }
        // Nothing marks this reply, but an OSD's machine sends no other command that has an output.
        Message::CommandReply(reply) if into.to == EntityKind::Osd => {
            add(Rejoin::read(reply), into)
        }
        Message::OsdBoot(boot) => add(BadLinks::read(boot), into),
        Message::MonHello(hello) => read_host(hello.host.as_ref(), into),
        Message::OsdStats(stats) => read_host(stats.host.as_ref(), into),
        Message::OsdOp(op) => read_index_calls(op, into),
        _ => Ok(()),
    }
}

/// A payload does not say what it is: the message and its sender decide.
fn kinds_in_payload(message: &Message, from: EntityKind) -> &'static [Kind] {
    match message {
        Message::Maps(_) if from == EntityKind::Osd => &[Kind::Report],
        Message::Maps(_) => &[Kind::Notice],
        // The three are concatenated, and share no tag.
        Message::OsdStats(_) => &[Kind::Report, Kind::Reach, Kind::ShardReport],
        Message::Subscribe(_)
        | Message::MapRequest(_)
        | Message::Command(_)
        | Message::OsdBoot(_)
        | Message::OsdAlive(_)
        | Message::OsdFailure(_)
        | Message::OsdStopping(_)
        | Message::OsdPgTemp(_)
        | Message::ClusterLog(_)
        | Message::Ping(_) => &[Kind::Report],
        Message::MonHello(_) | Message::MonRaft(_) | Message::MonCheckpoint(_) => &[Kind::Standing],
        Message::LeaseAck(_) => &[Kind::Heads],
        Message::Lease(_) => &[Kind::Served],
        _ => &[],
    }
}

fn add<T: Body>(body: Option<T>, into: &mut Receiver) -> Result<(), Error> {
    body.map_or(Ok(()), |body| into.add(T::KIND, || Ok(body.into())))
}

fn add_required<T: Embedded>(part: &T::Part, into: &mut Receiver) -> Result<(), Error> {
    into.add(T::KIND, || Ok(T::read(part).ok_or("the command's input is damaged")?.into()))
}

fn read_host(host: Option<&HostState>, into: &mut Receiver) -> Result<(), Error> {
    add(host.and_then(TcpOnly::read), into)?;
    add(host.and_then(Seal::read), into)
}

/// Only the first call of each kind is decoded, because the sender's capabilities are not checked
/// yet. If that one is damaged, the index refuses it, and with it the whole request.
fn read_index_calls(op: &OsdOp, into: &mut Receiver) -> Result<(), Error> {
    add(index_calls(op).find_map(LogAsk::in_call).and_then(Result::ok), into)?;
    add(index_calls(op).find_map(Stamp::in_call), into)
}

// Sending.

/// A field of release 0.3.0. A later one is sent with [`carrier::attach`](crate::carrier::attach).
pub trait Attached: Body + prost::Message {}

impl Attached for Report {}
impl Attached for Notice {}
impl Attached for Standing {}
impl Attached for Heads {}
impl Attached for Served {}
impl Attached for Reach {}
impl Attached for ShardReport {}

/// Adds a field to a packet. A field whose values are all zero has no bytes, and does not arrive.
pub fn attach<T: Attached>(packet: Packet, field: &T) -> Packet {
    let (kind, host) = (T::KIND, packet.message.name());
    dev_assert!(kind.hosts().contains(&host), "the table does not allow {kind:?} in {host}");

    let payload = [&packet.data.bytes[..], &field.encode_to_vec()].concat();
    packet.with(Data::plain(payload.into()))
}

/// A message of release 0.3.0. A later one is sent with [`carrier::packet`](crate::carrier::packet).
pub trait Standalone: Body {
    #[doc(hidden)]
    fn into_packet(self, epoch: Epoch) -> Packet;
}

/// A packet with the extension as its message. `epoch` is that of the sender's osdmap.
pub fn packet(epoch: Epoch, message: impl Standalone) -> Packet {
    message.into_packet(epoch)
}

impl Standalone for ShardMessage {
    fn into_packet(self, epoch: Epoch) -> Packet {
        let transaction = self.encode_to_vec().into();
        Packet::new(epoch, RepOp { interval: SHARD_INTERVAL, transaction, ..RepOp::default() })
    }
}

impl Standalone for Exchange {
    fn into_packet(self, epoch: Epoch) -> Packet {
        let pong = Pong { from: EXCHANGE_SENDER, ..Pong::default() };
        Packet::new(epoch, pong).with(Data::plain(self.encode_to_vec().into()))
    }
}

/// Monitors serve subscriptions themselves, so a forwarded one is free to be a [`RelayedReport`].
fn relayed_kind() -> u32 {
    Message::from(Subscribe::default()).kind().into()
}

impl Standalone for RelayedReport {
    fn into_packet(self, epoch: Epoch) -> Packet {
        let RelayedReport { entity, first_issue, report } = self;
        let forward =
            MonForward { entity, first_issue, kind: relayed_kind(), ..MonForward::default() };
        let payload = report.unwrap_or_default().encode_to_vec();
        Packet::new(epoch, forward).with(Data::plain(payload.into()))
    }
}

// Embedded values.

/// A value inside a part of a released message.
pub trait Embedded: Body {
    type Part;

    fn embed(&self, part: &mut Self::Part);

    /// Reads it from a part that was kept or queued. The sender was checked when that part's packet
    /// passed [`receive`](crate::receive()).
    fn read(part: &Self::Part) -> Option<Self>;
}

/// Each link is a letter and the peer's ID, and spaces separate them: `x1 u3 h20`.
impl Embedded for BadLinks {
    type Part = OsdBoot;

    fn embed(&self, boot: &mut OsdBoot) {
        let word = |(peer, state): (&u32, &LinkState)| {
            let (letter, _) = LINK_LETTERS.iter().find(|(_, known)| known == state)?;
            Some(format!("{letter}{peer}"))
        };
        let words = Vec::from_iter(self.0.iter().filter_map(word));
        boot.metadata.insert(LINKS_KEY.into(), words.join(" "));
    }

    /// Like release 0.3.0, it skips the words that it does not know.
    fn read(boot: &OsdBoot) -> Option<BadLinks> {
        let link = |word: &str| {
            let mut letters = LINK_LETTERS.iter();
            letters.find_map(|&(letter, state)| {
                Some((word.strip_prefix(letter)?.parse().ok()?, state))
            })
        };
        Some(BadLinks(boot.metadata.get(LINKS_KEY)?.split(' ').filter_map(link).collect()))
    }
}

/// Each daemon is among the unreachable ones, with a prefix that makes its name invalid.
impl Embedded for TcpOnly {
    type Part = HostState;

    fn embed(&self, host: &mut HostState) {
        for (daemon, address) in &self.0 {
            host.unreachable.insert(format!("{}{daemon}", HostState::TCP_ONLY), address.clone());
        }
    }

    fn read(host: &HostState) -> Option<TcpOnly> {
        let entry = |(key, address): (&String, &String)| {
            Some((key.strip_prefix(HostState::TCP_ONLY)?.to_string(), address.clone()))
        };
        let daemons = BTreeMap::from_iter(host.unreachable.iter().filter_map(entry));
        (!daemons.is_empty()).then_some(TcpOnly(daemons))
    }
}

impl Embedded for Seal {
    type Part = HostState;

    fn embed(&self, host: &mut HostState) {
        host.unreachable.insert(SEAL_KEY.into(), self.failure.clone());
    }

    fn read(host: &HostState) -> Option<Seal> {
        Some(Seal { failure: host.unreachable.get(SEAL_KEY)?.clone() })
    }
}

fn offer_command(json: &str, offer: &Offer) -> Command {
    Command { json: json.into(), input: offer.encode_to_vec().into() }
}

fn offer_in(command: &Command, json: &str) -> Option<Offer> {
    (command.json == json).then(|| Offer::decode(command.input.clone()).ok())?
}

impl Embedded for Offer {
    type Part = Command;

    fn embed(&self, command: &mut Command) {
        *command = offer_command(OFFER_COMMAND, self);
    }

    fn read(command: &Command) -> Option<Offer> {
        offer_in(command, OFFER_COMMAND)
    }
}

impl Embedded for RejoinRequest {
    type Part = Command;

    fn embed(&self, command: &mut Command) {
        *command = offer_command(REJOIN_COMMAND, &self.0);
    }

    fn read(command: &Command) -> Option<RejoinRequest> {
        offer_in(command, REJOIN_COMMAND).map(RejoinRequest)
    }
}

impl Embedded for Rejoin {
    type Part = CommandReply;

    fn embed(&self, reply: &mut CommandReply) {
        reply.output = self.encode_to_vec().into();
    }

    /// The reply to an offer is empty, which decodes too, but has no anchor.
    fn read(reply: &CommandReply) -> Option<Rejoin> {
        let rejoin = Rejoin::decode(reply.output.clone()).ok()?;
        (reply.code == 0 && rejoin.anchor.is_some()).then_some(rejoin)
    }
}
