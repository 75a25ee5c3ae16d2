//! Reading one stream: preamble, then frames, into the inbox.
//!
//! A stream begins with four bytes: `"NL"`, a version, and the lane. A peer that sends anything but
//! well-formed frames is disconnected with the reason; a message kind this version does not know is
//! refused by name and reading goes on.

use super::budget::Held;
use super::session::Session;
use super::{Inner, MessengerEvent, bulk, explain};
use bytes::{Buf as _, Bytes};
use nacre_types::{ClientId, EntityKind, Epoch, RequestId};
use nacre_wire::bulk::{BulkError, Marker};
use nacre_wire::frame::{Frame, FrameDecoder};
use nacre_wire::messages::Refused;
use nacre_wire::packet::PacketError;
use nacre_wire::{ErrorCode, Lane, Message, Packet, Peer};
use quinn::{Connection, ReadError, RecvStream};
use std::rc::Rc;

const PREAMBLE_BYTES: usize = 4;
const PREAMBLE_VERSION: u8 = 1;
/// Chunks taken from QUIC at a time: one packet each.
const CHUNKS: usize = 32;
/// A frame this long may begin to arrive whatever else its sender has begun.
const BEGUN_BYTES_FREE: usize = 64 << 10;

pub(super) fn preamble(lane: Lane) -> Bytes {
    Bytes::copy_from_slice(&[b'N', b'L', PREAMBLE_VERSION, lane.index() as u8])
}

fn parse_preamble(bytes: [u8; PREAMBLE_BYTES]) -> Result<Lane, String> {
    match bytes {
        [b'N', b'L', PREAMBLE_VERSION, lane] => {
            let known = Lane::ALL.get(usize::from(lane)).copied();
            known.ok_or_else(|| format!("lane {lane} is unknown to this version"))
        }
        [b'N', b'L', version, _] => {
            Err(format!("stream version {version} is unknown to this version"))
        }
        _ => Err("not a Nacre stream".into()),
    }
}

enum End {
    /// Finished, reset, or the connection is gone: nobody's fault.
    Quiet,
    Broken(String),
}

impl From<ReadError> for End {
    fn from(_: ReadError) -> End {
        End::Quiet
    }
}

impl From<BulkError> for End {
    fn from(error: BulkError) -> End {
        End::Broken(error.to_string())
    }
}

pub(super) async fn read(
    inner: Rc<Inner>,
    session: Rc<Session>,
    connection: Connection,
    peer: Peer,
    mut stream: RecvStream,
) {
    if let Err(End::Broken(reason)) =
        frames(&inner, &session, &connection, &peer, &mut stream).await
    {
        inner.counters.protocol_errors.add(1);
        inner.log.warn(|| {
            format!(
                "{} at {}: {reason}: closing the session",
                peer.entity,
                connection.remote_address()
            )
        });
        connection.close(explain::CODE_PROTOCOL.into(), reason.as_bytes());
    }
}

async fn frames(
    inner: &Rc<Inner>,
    session: &Rc<Session>,
    connection: &Connection,
    peer: &Peer,
    stream: &mut RecvStream,
) -> Result<(), End> {
    let mut opening = [0; PREAMBLE_BYTES];
    match stream.read_exact(&mut opening).await {
        Ok(()) => {}
        Err(_) => return Err(End::Quiet),
    }
    let lane = parse_preamble(opening).map_err(End::Broken)?;
    // Heartbeats and the monitors' talk go past everything else: nobody else's messages may be in
    // front of them.
    let is_daemon = matches!(peer.entity.kind(), EntityKind::Mon | EntityKind::Osd);
    let (urgent, who) = (lane == Lane::Control && is_daemon, peer.entity.tag());
    let mut decoder = FrameDecoder::new();
    let mut reader = Reader { inner, session, connection, peer, lane, who, urgent, begun: None };
    let mut chunks: [Bytes; CHUNKS] = std::array::from_fn(|_| Bytes::new());
    loop {
        std::future::poll_fn(|cx| inner.inbox.poll_room(cx, who, urgent)).await;
        let Some(count) = stream.read_chunks(&mut chunks).await? else {
            return decoder.finish().map_err(|e| End::Broken(e.to_string()));
        };
        for chunk in &mut chunks[..count] {
            decoder.feed_bytes(std::mem::take(chunk));
        }
        while let Some(frame) = decoder.next_frame().map_err(|e| End::Broken(e.to_string()))? {
            match Marker::from_frame(&frame)? {
                None => deliver(&reader, frame)?,
                Some(marker) => Box::pin(reader.follow(marker)).await?,
            }
        }
        reader.reserve(decoder.announced_bytes()).await?;
    }
}

/// What reading a stream and reading its bulk connection have in common.
struct Reader<'a> {
    inner: &'a Rc<Inner>,
    session: &'a Rc<Session>,
    connection: &'a Connection,
    peer: &'a Peer,
    lane: Lane,
    who: u64,
    urgent: bool,
    begun: Option<Held>,
}

impl Reader<'_> {
    /// A peer may begin large frames and never end them.
    async fn reserve(&mut self, announced: usize) -> Result<(), End> {
        self.begun.take_if(|held| held.amount() != announced);
        if announced > BEGUN_BYTES_FREE && self.begun.is_none() {
            tokio::select! {
                held = self.inner.begun.wait(self.who, announced) => self.begun = Some(held),
                _ = self.connection.closed() => return Err(End::Quiet),
            }
        }
        Ok(())
    }

    /// Reads the lane from its bulk connection, until a marker there leads back to the stream.
    async fn follow(&mut self, marker: Marker) -> Result<(), End> {
        let link = self.session.bulk[self.lane.index()].link().filter(|_| marker == Marker::OPEN);
        let link = link.filter(|link| !link.is_followed.replace(true));
        let Some((owner, link)) = bulk::Owner::new(self.inner, self.session).zip(link) else {
            return Err(match self.connection.close_reason() {
                Some(_) => End::Quiet,
                None => End::Broken("a bulk marker arrived without a bulk connection".into()),
            });
        };
        let (mut decoder, mut turn_start) = (FrameDecoder::new(), 0);
        while !self.session.has_ended() {
            std::future::poll_fn(|cx| self.inner.inbox.poll_room(cx, self.who, self.urgent)).await;
            let read = link.readable(&mut turn_start).await.and_then(|()| {
                link.read(&mut decoder, |decoder, bytes| self.deliver_from(decoder, bytes))
            });
            if owner.checked(read).await.ok_or(End::Quiet)?? {
                link.close();
                return Ok(());
            }
            self.reserve(decoder.announced_bytes()).await?;
        }
        Err(End::Quiet)
    }

    /// Returns whether the peer has left the bulk connection.
    fn deliver_from(&self, decoder: &mut FrameDecoder, mut bytes: &[u8]) -> Result<bool, End> {
        while let Some(frame) = decoder.decode(&mut bytes).map_err(BulkError::Frame)? {
            match Marker::from_frame(&frame)? {
                None => deliver(self, frame)?,
                Some(Marker::Close) if bytes.is_empty() => return Ok(true),
                Some(_) => return Err(BulkError::Nested.into()),
            }
        }
        Ok(false)
    }
}

fn deliver(reader: &Reader<'_>, frame: Frame) -> Result<(), End> {
    let &Reader { inner, session, peer, lane, who, urgent, .. } = reader;
    bulk::note(inner, session, lane, frame.payload.len());
    inner.counters.frames_received.add(1);
    inner.counters.bytes_received.add((frame.body.len() + frame.payload.len()) as u64);
    let header = frame.header;
    let refuse = |code: ErrorCode, message: String| {
        inner.log.warn(|| format!("{}: {message}", peer.entity));
        let refused = Refused { code: code as i32, message, kind: header.kind.into() };
        let request = RequestId { client: ClientId::claimed(header.client), seq: header.seq };
        inner.enqueue(session, &Packet::new(Epoch(header.epoch), refused).request(request));
        Ok(())
    };
    // Nothing is decoded for those who may not send it: some messages take a hundred times their
    // bytes.
    let own = inner.config.credentials.entity.kind();
    if inner.config.senders_checked
        && !Message::senders(header.kind, own).contains(&peer.entity.kind())
        && let Some((_, name)) = Message::KINDS.iter().find(|(kind, _)| *kind == header.kind)
    {
        // Two that refuse each other's refusals would never end.
        if *name == "Refused" {
            return Ok(());
        }
        return refuse(
            ErrorCode::NotPermitted,
            format!("{} may not send {name} here", peer.entity),
        );
    }
    // Decoded messages take more memory than their bytes.
    let bytes = frame.body.remaining() * 2 + frame.payload.len() + frame.crcs.len() * 4;
    let from: Peer = peer.clone();
    let mut event = Box::write(
        Box::new_uninit(),
        MessengerEvent::Received { from, packet: Packet::placeholder() },
    );
    let MessengerEvent::Received { packet, .. } = &mut *event else { unreachable!() };
    match packet.read_frame(frame) {
        Ok(()) => {
            let bytes = bytes + packet.parts_bytes();
            inner.inbox.push(event, who, bytes, urgent);
            Ok(())
        }
        Err(error @ PacketError::UnknownKind { .. }) => {
            refuse(ErrorCode::NotSupported, error.to_string())
        }
        Err(error @ PacketError::Malformed { .. }) => Err(End::Broken(error.to_string())),
    }
}
