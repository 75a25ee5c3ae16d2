//! A packet: one message with what every message carries, and the table of all messages.
//!
//! The table at the end is the protocol's index: kind number, name, lane, and who may send it to
//! whom, which every receiver asks before it does anything else ([`Message::may_come`]). Numbers
//! are never reused. A kind this version does not know decodes to [`PacketError::UnknownKind`],
//! which the receiver answers with a refusal. The table is closed: later messages and fields are in
//! that of `nacre-extension`.

use crate::envelope;
use crate::frame::{self, Frame, FrameError, Header};
use crate::messages::*;
use crate::op::{KEYS_MAX, ObjectOp, ObjectOpKind, OsdOp, OsdOpReply, WatchEvent};
use crate::transaction::Pair;
use bytes::{Bytes, BytesMut};
use nacre_types::{ClientId, EntityKind, Epoch, Level, PgId, RequestId, checksum};
use prost::Message as _;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};

/// Bytes with their crc32s per 4 KiB chunk of the object's block grid. A payload of several pieces
/// is their bytes one after the other, and their checksums likewise.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Data {
    pub bytes: Bytes,
    pub crcs: Vec<u32>,
}

impl Data {
    /// `bytes` for object offset `offset`, with their checksums computed.
    pub fn checksummed(offset: u64, bytes: Bytes) -> Data {
        let crcs = checksum::crcs(offset, &bytes);
        Data { bytes, crcs }
    }

    /// Bytes that are no object data (listings, attribute values): carried as chunks from offset
    /// zero.
    pub fn plain(bytes: Bytes) -> Data {
        Data::checksummed(0, bytes)
    }

    /// Whether there are no bytes.
    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Checks the bytes against their checksums, as one piece at object offset `offset`. A payload
    /// of several pieces has to be cut first.
    pub fn verify(&self, offset: u64) -> Result<(), checksum::Mismatch> {
        checksum::verify(offset, &self.bytes, &self.crcs)
    }

    /// One payload of several pieces; no copy if only one of them has bytes.
    pub fn concat(pieces: &[Data]) -> Data {
        let mut filled = pieces.iter().filter(|d| !d.bytes.is_empty());
        match (filled.next(), filled.next()) {
            (None, _) => Data::default(),
            (Some(only), None) => only.clone(),
            _ => {
                let mut bytes = BytesMut::with_capacity(pieces.iter().map(|d| d.bytes.len()).sum());
                let mut crcs = Vec::with_capacity(pieces.iter().map(|d| d.crcs.len()).sum());
                for piece in pieces {
                    bytes.extend_from_slice(&piece.bytes);
                    crcs.extend_from_slice(&piece.crcs);
                }
                Data { bytes: bytes.freeze(), crcs }
            }
        }
    }

    /// Cuts the payload back into its pieces.
    pub fn cutter(&self) -> Cutter<'_> {
        Cutter { data: self, bytes_at: 0, crcs_at: 0 }
    }
}

/// See [`Data::cutter`].
pub struct Cutter<'a> {
    data: &'a Data,
    bytes_at: usize,
    crcs_at: usize,
}

impl Cutter<'_> {
    /// The next piece: `length` bytes for object offset `offset`. `None` if the payload is too
    /// short.
    pub fn next(&mut self, offset: u64, length: usize) -> Option<Data> {
        let bytes_end =
            self.bytes_at.checked_add(length).filter(|&end| end <= self.data.bytes.len())?;
        let crcs_end = self.crcs_at + checksum::chunk_count(offset, length);
        let crcs = self.data.crcs.get(self.crcs_at..crcs_end)?.to_vec();
        let bytes = self.data.bytes.slice(self.bytes_at..bytes_end);
        (self.bytes_at, self.crcs_at) = (bytes_end, crcs_end);
        Some(Data { bytes, crcs })
    }

    /// Whether everything was taken.
    pub fn is_done(&self) -> bool {
        self.bytes_at == self.data.bytes.len() && self.crcs_at == self.data.crcs.len()
    }
}

/// Priority class of a message: each is its own set of streams, so that recovery never delays a
/// heartbeat.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Lane {
    Control,
    Client,
    Replication,
    Recovery,
}

impl Lane {
    /// Every lane, in the order of `index`.
    pub const ALL: [Lane; 4] = [Lane::Control, Lane::Client, Lane::Replication, Lane::Recovery];

    /// The lane's place in `Lane::ALL`, for arrays that have an entry for each.
    pub fn index(self) -> usize {
        self as usize
    }
}

/// One message and what every message carries.
#[derive(Clone, PartialEq, Debug)]
pub struct Packet {
    /// The sender's osdmap epoch: every message gossips it.
    pub epoch: Epoch,
    /// The PG it concerns, if one.
    pub pg: Option<PgId>,
    /// Pairs replies with requests; zero where there is none.
    pub request: RequestId,
    pub message: Message,
    pub data: Data,
    /// The highest level that the sender knows: the low byte of the frame's flags.
    pub level: Level,
}

/// No PG: no pool has this number.
const NO_PG: u64 = u64::MAX;
/// Kind of an [`OsdOp`], and the tag of its operations.
const OSD_OP: u16 = 67;
const OSD_OP_OPS: u32 = 2;
/// Tag of a call on an index among the kinds of operations: its lists lie deeper than those of all
/// others.
const OSD_OP_INDEX: u32 = 35;
/// The kind of `RepOp` in the table of messages.
const REP_OP: u16 = 70;

/// Why a whole frame is not a packet: its kind is unknown, or its body does not decode.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum PacketError {
    #[error(
        "message kind {kind} is unknown to this version; upgrade the receiver or downgrade the sender"
    )]
    UnknownKind { kind: u16 },
    #[error("the body of {kind} does not decode: {reason}")]
    Malformed { kind: &'static str, reason: String },
}

impl Packet {
    /// A packet without a PG, a request id or data. `epoch` is that of the sender's osdmap.
    pub fn new(epoch: Epoch, message: impl Into<Message>) -> Packet {
        let (request, data) = Default::default();
        Packet { epoch, pg: None, request, message: message.into(), data, level: Level::NEWEST }
    }

    /// Builds a packet in one step. Each call of a builder method copies all of it.
    #[doc(hidden)]
    #[inline(always)]
    pub fn from_parts(
        epoch: Epoch,
        pg: Option<PgId>,
        request: RequestId,
        message: impl Into<Message>,
        data: Data,
    ) -> Packet {
        let request = RequestId { client: ClientId::claimed(request.client.number), ..request };
        Packet { epoch, pg, request, message: message.into(), data, level: Level::NEWEST }
    }

    /// A value that is cheap to make and to drop, for a place that is filled later or moved from.
    #[doc(hidden)]
    #[inline(always)]
    pub fn placeholder() -> Packet {
        let (request, data) = Default::default();
        Packet::from_parts(Epoch::ZERO, None, request, MapRequest::default(), data)
    }

    /// This packet, marked as concerning that PG.
    pub fn on(self, pg: PgId) -> Packet {
        Packet { pg: Some(pg), ..self }
    }

    /// The wire carries a client's number alone: whose it is, the receiver knows by the sender's
    /// certificate.
    pub fn request(self, request: RequestId) -> Packet {
        let client = ClientId::claimed(request.client.number);
        Packet { request: RequestId { client, ..request }, ..self }
    }

    /// This packet with `data` as its payload.
    pub fn with(self, data: Data) -> Packet {
        Packet { data, ..self }
    }

    /// The lane that the packet travels on, which its kind of message decides.
    pub fn lane(&self) -> Lane {
        self.message.lane()
    }

    /// About how much memory it takes while it waits somewhere.
    pub fn weight(&self) -> u64 {
        let bytes = size_of::<Packet>() + self.message.encoded_len() + self.data.bytes.len();
        (bytes + self.parts_bytes()) as u64
    }

    /// Memory that the parts of a client's request take beyond their bytes on the wire, where two
    /// are enough for one.
    pub fn parts_bytes(&self) -> usize {
        let Message::OsdOp(op) = &self.message else { return 0 };
        let keys: usize =
            op.ops.iter().filter_map(|op| op.kind.as_ref()).map(ObjectOpKind::keys).sum();
        op.ops.len() * size_of::<ObjectOp>() + keys * size_of::<Pair>()
    }

    fn header(&self) -> Header {
        Header {
            kind: self.message.kind(),
            flags: self.level.stored(),
            pg: self.pg.map_or(NO_PG, PgId::as_u64),
            epoch: self.epoch.0,
            client: self.request.client.number,
            seq: self.request.seq,
        }
    }

    /// Appends everything of the packet's frame but the payload, which follows it on the stream. A
    /// packet that is too large to be sent leaves `out` as it was.
    pub fn write_head(&self, out: &mut BytesMut) -> Result<(), FrameError> {
        frame::write_head(out, &self.header(), &self.data.crcs, self.data.bytes.len(), |out| {
            self.message.encode_into(out);
        })
    }

    /// Encodes the message into a frame that shares the payload. Its bounds are checked only when
    /// the frame is encoded.
    pub fn to_frame(&self) -> Frame {
        Frame {
            header: self.header(),
            body: self.message.encode().into(),
            crcs: self.data.crcs.clone(),
            payload: self.data.bytes.clone(),
        }
    }

    /// Decodes a frame's message. It neither verifies the payload's checksums nor asks whether the
    /// sender may send it.
    ///
    /// The kinds 1000 to 4999 are extensions, known or not. They come out undecoded, as a
    /// `MonForward` without an entity whose [`Message::name`] is `Extension`.
    pub fn from_frame(frame: Frame) -> Result<Packet, PacketError> {
        let mut packet: Packet = Packet::placeholder();
        packet.read_frame(frame).map(|()| packet)
    }

    /// Like [`Packet::from_frame`], in place. After an error, the packet has no meaning.
    #[doc(hidden)]
    pub fn read_frame(&mut self, frame: Frame) -> Result<(), PacketError> {
        let header: Header = frame.header;
        check_parts(header.kind, &frame.body)?;
        self.epoch = Epoch(header.epoch);
        self.pg = (header.pg != NO_PG).then(|| PgId::from_u64(header.pg));
        self.request = RequestId { client: ClientId::claimed(header.client), seq: header.seq };
        self.data = Data { bytes: frame.payload, crcs: frame.crcs };
        self.level = Level::new((header.flags & 0xff).into());
        if header.kind == REP_OP
            && let Some(op) = crate::usual::rep_op(&frame.body)
        {
            self.message = op.into();
            return Ok(());
        }
        self.message.decode_in_place(header.kind, &frame.body)
    }
}

/// Fields of a request and its operations: several times what may be carried out, so that whoever
/// sends too many is told so.
const PARTS_MAX: usize = 8 * KEYS_MAX;

/// A client's request may have many parts, each of which takes two bytes on the wire and hundreds
/// in memory: they are counted before they are decoded.
fn check_parts(kind: u16, body: &[u8]) -> Result<(), PacketError> {
    if kind != OSD_OP || body.len() <= PARTS_MAX || count_parts(body, 0) <= PARTS_MAX {
        return Ok(());
    }
    Err(PacketError::Malformed {
        kind: "OsdOp",
        reason: format!("it has more than {PARTS_MAX} parts"),
    })
}

/// Fields of an encoded `OsdOp` (level 0), of its operations (1), and of what those carry (2). What
/// does not decode is for the decoder to report.
fn count_parts(mut body: &[u8], level: u32) -> usize {
    let mut count = 0;
    while let Ok((tag, wire_type)) = decode_key(&mut body) {
        count += 1;
        if wire_type == WireType::LengthDelimited && (level == 1 || level == 0 && tag == OSD_OP_OPS)
        {
            let Ok(length) = decode_varint(&mut body) else { break };
            let Some((inner, rest)) = body.split_at_checked(length as usize) else { break };
            count += match (level, tag) {
                (1, OSD_OP_INDEX) => nacre_index::count_fields(inner, PARTS_MAX),
                _ => count_parts(inner, level + 1),
            };
            body = rest;
        } else if skip_field(wire_type, tag, &mut body, DecodeContext::default()).is_err() {
            break;
        }
        if count > PARTS_MAX || body.is_empty() {
            break;
        }
    }
    count
}

macro_rules! messages {
    ($($kind:literal $name:ident $lane:ident
        mon [$($to_mon:ident)*] osd [$($to_osd:ident)*] mds [$($to_mds:ident)*]
        client [$($to_client:ident)*])*) => {
        /// Every message there is.
        #[derive(Clone, PartialEq, Debug)]
        pub enum Message { $($name($name)),* }

        impl Message {
            /// Each message's kind and name.
            pub const KINDS: &[(u16, &str)] = &[$(($kind, stringify!($name))),*];

            /// The number that stands for this kind of message in a frame's header.
            pub fn kind(&self) -> u16 {
                if let Some((kind, _)) = envelope::open(self) {
                    return kind;
                }
                match self { $(Message::$name(_) => $kind),* }
            }

            /// The name of the message's type, such as `OsdOp`, for people.
            pub fn name(&self) -> &'static str {
                if envelope::open(self).is_some() {
                    return "Extension";
                }
                match self { $(Message::$name(_) => stringify!($name)),* }
            }

            /// The lane that all messages of this kind travel on.
            pub fn lane(&self) -> Lane {
                if let Some(lane) = envelope::open(self).and_then(|it| envelope::lane_of(it.0)) {
                    return lane;
                }
                match self { $(Message::$name(_) => Lane::$lane),* }
            }

            /// Who may send that kind of message to an entity of kind `to`. Nobody may send what is
            /// unknown.
            pub fn senders(kind: u16, to: EntityKind) -> &'static [EntityKind] {
                match (kind, to) {
                    $(
                        ($kind, EntityKind::Mon) => &[$(EntityKind::$to_mon),*],
                        ($kind, EntityKind::Osd) => &[$(EntityKind::$to_osd),*],
                        ($kind, EntityKind::Mds) => &[$(EntityKind::$to_mds),*],
                        ($kind, EntityKind::Client) => &[$(EntityKind::$to_client),*],
                    )*
                    _ => &[],
                }
            }

            /// The message as a frame's body; its kind is not part of that.
            pub fn encode(&self) -> Vec<u8> {
                if let Some((_, body)) = envelope::open(self) {
                    return body.to_vec();
                }
                match self { $(Message::$name(m) => m.encode_to_vec()),* }
            }

            /// How many bytes `encode` would give, without encoding.
            pub fn encoded_len(&self) -> usize {
                if let Some((_, body)) = envelope::open(self) {
                    return body.len();
                }
                match self { $(Message::$name(m) => m.encoded_len()),* }
            }

            fn encode_into(&self, out: &mut BytesMut) {
                if let Some((_, body)) = envelope::open(self) {
                    return out.extend_from_slice(body);
                }
                // `encode` would first compute the length, although a `BytesMut` grows.
                match self { $(Message::$name(m) => m.encode_raw(out)),* }
            }

            /// Reads a frame's body as a message of that kind. What comes from a peer goes through
            /// `Packet::from_frame`, which first bounds the parts of a request.
            pub fn decode(kind: u16, body: &[u8]) -> Result<Message, PacketError> {
                let mut message: Message = MapRequest::default().into();
                message.decode_in_place(kind, body).map(|()| message)
            }

            fn decode_in_place(&mut self, kind: u16, body: &[u8]) -> Result<(), PacketError> {
                let merged = match kind {
                    $($kind => {
                        *self = Message::$name($name::default());
                        let Message::$name(message) = self else { unreachable!() };
                        message.merge(body)
                    })*
                    kind => {
                        let extension = envelope::wrap(kind, Bytes::copy_from_slice(body));
                        *self = extension.ok_or(PacketError::UnknownKind { kind })?;
                        return Ok(());
                    }
                };
                if envelope::open(self).is_some() {
                    let reason = "it does not say whose message it forwards".into();
                    return Err(PacketError::Malformed { kind: "MonForward", reason });
                }
                merged.map_err(|e| PacketError::Malformed { kind: self.name(), reason: e.to_string() })
            }
        }

        $(impl From<$name> for Message {
            #[inline]
            fn from(message: $name) -> Message { Message::$name(message) }
        })*
    };
}

impl Message {
    /// Whether somebody of kind `from` may send this to somebody of kind `to`.
    pub fn may_come(&self, from: EntityKind, to: EntityKind) -> bool {
        Message::senders(self.kind(), to).contains(&from)
    }
}

// Who may send a message at all. What the sender may do with it is judged by its caps, and what it
// says of itself by its certificate.
messages! {
    // Any connection.
    1 Refused Control             mon [Mon Osd Mds Client] osd [Mon Osd Mds Client] mds [Mon Osd Client] client [Mon Osd Mds]
    // Monitors with everybody.
    16 Subscribe Control          mon [Mon Osd Mds Client] osd []                  mds []         client []
    17 Maps Control               mon []                   osd [Mon Osd]           mds [Mon Osd]  client [Mon Osd]
    18 Command Control            mon [Mon Osd Mds Client] osd []                  mds []         client []
    19 CommandReply Control       mon []                   osd [Mon]               mds [Mon]      client [Mon]
    20 OsdBoot Control            mon [Osd]                osd []                  mds []         client []
    21 OsdAlive Control           mon [Osd]                osd []                  mds []         client []
    22 OsdFailure Control         mon [Osd]                osd []                  mds []         client []
    23 OsdStopping Control        mon [Osd]                osd []                  mds []         client []
    24 OsdPgTemp Control          mon [Osd]                osd []                  mds []         client []
    25 OsdStats Control           mon [Osd]                osd []                  mds []         client []
    26 ClusterLog Control         mon [Osd Mds]            osd []                  mds []         client []
    // 27 was never sent.
    // Monitors among themselves.
    32 MonRaft Control            mon [Mon]                osd []                  mds []         client []
    33 MonForward Control         mon [Mon]                osd []                  mds []         client []
    34 MonForwardReply Control    mon [Mon]                osd []                  mds []         client []
    35 MonCheckpoint Recovery     mon [Mon]                osd []                  mds []         client []
    36 MonHello Control           mon [Mon]                osd []                  mds []         client []
    // OSDs with OSDs and clients.
    64 Ping Control               mon []                   osd [Osd]               mds []         client []
    65 Pong Control               mon []                   osd [Osd]               mds []         client []
    66 MapRequest Control         mon [Mon Osd Mds Client] osd [Osd Mds Client]    mds []         client []
    67 OsdOp Client               mon []                   osd [Mds Client]        mds []         client []
    68 OsdOpReply Client          mon []                   osd []                  mds [Osd]      client [Osd]
    69 WatchEvent Client          mon []                   osd []                  mds [Osd]      client [Osd]
    70 RepOp Replication          mon []                   osd [Osd]               mds []         client []
    71 RepOpReply Replication     mon []                   osd [Osd]               mds []         client []
    72 Lease Control              mon []                   osd [Osd]               mds []         client []
    73 LeaseAck Control           mon []                   osd [Osd]               mds []         client []
    // Peering.
    80 PgQuery Control            mon []                   osd [Osd]               mds []         client []
    81 PgNotify Control           mon []                   osd [Osd]               mds []         client []
    82 PgLogRequest Control       mon []                   osd [Osd]               mds []         client []
    83 PgLog Control              mon []                   osd [Osd]               mds []         client []
    84 PgActivate Control         mon []                   osd [Osd]               mds []         client []
    85 PgActivated Control        mon []                   osd [Osd]               mds []         client []
    86 PgRemove Control           mon []                   osd [Osd]               mds []         client []
    // Recovery, backfill, scrub.
    96 Push Recovery              mon []                   osd [Osd]               mds []         client []
    97 PushReply Recovery         mon []                   osd [Osd]               mds []         client []
    98 Pull Recovery              mon []                   osd [Osd]               mds []         client []
    99 BackfillScan Recovery      mon []                   osd [Osd]               mds []         client []
    100 BackfillDigest Recovery   mon []                   osd [Osd]               mds []         client []
    101 BackfillProgress Recovery mon []                   osd [Osd]               mds []         client []
    102 Reserve Control           mon []                   osd [Osd]               mds []         client []
    103 ReserveReply Control      mon []                   osd [Osd]               mds []         client []
    104 ScrubRequest Recovery     mon []                   osd [Osd]               mds []         client []
    105 ScrubMap Recovery         mon []                   osd [Osd]               mds []         client []
    106 PgAdmin Control           mon []                   osd [Mon Client]        mds []         client []
    107 PgAdminReply Control      mon []                   osd []                  mds [Osd]      client [Osd]
    // File systems: metadata servers with their clients, one lane for all.
    112 FsAttach Client           mon []                   osd []                  mds [Client]   client []
    113 FsAttached Client         mon []                   osd []                  mds []         client [Mds]
    114 FsRequest Client          mon []                   osd []                  mds [Client]   client []
    115 FsReply Client            mon []                   osd []                  mds []         client [Mds]
    116 FsRecall Client           mon []                   osd []                  mds []         client [Mds]
    117 FsAlive Client            mon []                   osd []                  mds [Client]   client [Mds]
    118 FsAdmin Client            mon []                   osd []                  mds [Client]   client []
    119 FsAdminReply Client       mon []                   osd []                  mds []         client [Mds]
    120 FsSnapshots Client        mon []                   osd []                  mds []         client [Mds]
    121 FsQuiesced Client         mon []                   osd []                  mds [Client]   client []
    122 FsTakeOver Client         mon []                   osd []                  mds [Client]   client []
    123 FsSuspend Client          mon []                   osd []                  mds [Client]   client []
}

#[cfg(test)]
mod tests;
