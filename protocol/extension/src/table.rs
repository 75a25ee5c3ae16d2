//! The table of all extensions: kind number, type, feature, form, and who may send it to whom.
//!
//! A number is never reused. That of a message also chooses its lane: 1000 and up is control, 2000
//! client, 3000 replication and 4000 recovery. Fields begin at 5000, and embedded values at 6000.

use crate::bodies::*;
use bytes::Bytes;
use nacre_erasure::messages::{ShardMessage, ShardReport};
use nacre_history::{Heads, Notice, Offer, Rejoin, Report, Standing};
use nacre_index::{LogAsk, Stamp};
use nacre_types::{EntityKind, Feature};
use prost::{DecodeError, Message as _};

/// How an extension relates to the packet that it is in.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Form {
    /// It is the packet's message.
    Message,
    /// It adds to a released message.
    Field,
    /// It lies inside a part of a released message. Only release 0.3.0 has added such extensions.
    Embedded,
}

/// The type of one row.
pub trait Body: Into<Extension> {
    const KIND: Kind;

    /// The value, if the extension is of this kind.
    fn of(extension: &Extension) -> Option<&Self>;
}

/// An embedded value has only its released encoding, so the carrier neither writes nor reads it.
macro_rules! if_carried {
    (Embedded $unused:expr) => {
        None
    };
    ($form:ident $value:expr) => {
        Some($value)
    };
}

macro_rules! extensions {
    ($($number:literal $name:ident $feature:ident $form:ident [$($on:ident)*]
        mon [$($to_mon:ident)*] osd [$($to_osd:ident)*] mds [$($to_mds:ident)*]
        client [$($to_client:ident)*])*) => {
        /// Every extension there is.
        #[derive(Clone, PartialEq, Debug)]
        #[allow(clippy::large_enum_variant, reason = "a packet has few, and none is kept")]
        pub enum Extension { $($name($name)),* }

        /// One row of the table.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        #[repr(u16)]
        pub enum Kind { $($name = $number),* }

        impl Kind {
            pub const ALL: &[Kind] = &[$(Kind::$name),*];

            /// The feature that it belongs to, and with that its level.
            pub fn feature(self) -> Feature {
                match self { $(Kind::$name => Feature::$feature),* }
            }

            pub fn form(self) -> Form {
                match self { $(Kind::$name => Form::$form),* }
            }

            /// The names of the released messages that it may be a part of.
            pub fn hosts(self) -> &'static [&'static str] {
                match self { $(Kind::$name => &[$(stringify!($on)),*]),* }
            }

            /// Who may send it to an entity of kind `to`.
            pub fn senders(self, to: EntityKind) -> &'static [EntityKind] {
                match (self, to) {
                    $(
                        (Kind::$name, EntityKind::Mon) => &[$(EntityKind::$to_mon),*],
                        (Kind::$name, EntityKind::Osd) => &[$(EntityKind::$to_osd),*],
                        (Kind::$name, EntityKind::Mds) => &[$(EntityKind::$to_mds),*],
                        (Kind::$name, EntityKind::Client) => &[$(EntityKind::$to_client),*],
                    )*
                }
            }

            /// Reads a protobuf body. `None` for an embedded kind.
            pub(crate) fn decode(self, body: Bytes) -> Option<Result<Extension, DecodeError>> {
                match self {
                    $(Kind::$name => if_carried!($form $name::decode(body).map(Extension::$name)),)*
                }
            }
        }

        impl Extension {
            pub fn kind(&self) -> Kind {
                match self { $(Extension::$name(_) => Kind::$name),* }
            }

            /// The protobuf body. `None` for an embedded kind.
            pub(crate) fn encode(&self) -> Option<Vec<u8>> {
                match self {
                    $(Extension::$name(_body) => if_carried!($form _body.encode_to_vec()),)*
                }
            }
        }

        $(impl From<$name> for Extension {
            fn from(body: $name) -> Extension {
                Extension::$name(body)
            }
        }

        impl Body for $name {
            const KIND: Kind = Kind::$name;

            fn of(extension: &Extension) -> Option<&$name> {
                let Extension::$name(body) = extension else { return None };
                Some(body)
            }
        })*
    };
}

impl Kind {
    pub fn number(self) -> u16 {
        self as u16
    }

    /// `None` if this version does not know the number.
    pub fn from_number(number: u32) -> Option<Kind> {
        Kind::ALL.iter().copied().find(|kind| u32::from(kind.number()) == number)
    }
}

// This says who may send an extension at all. Its handler still judges the sender by its
// capabilities or its role, such as being the PG's primary.
extensions! {
    1000 Exchange      Qos               Message  []             mon []    osd [Osd]    mds []    client []
    1001 RelayedReport RestoredStores    Message  []             mon [Mon] osd []       mds []    client []
    3000 ShardMessage  ErasureCoding     Message  []             mon []    osd [Osd]    mds []    client []
    3001 BoundedPut    CodedUpkeep       Message  []             mon []    osd [Osd]    mds []    client []
    4000 SalvageQuery  Salvage           Message  []             mon []    osd [Osd]    mds []    client []
    4001 SalvageOffer  Salvage           Message  []             mon []    osd [Osd]    mds []    client []

    5000 Report        RestoredStores    Field
        [Subscribe MapRequest Command OsdBoot OsdAlive OsdFailure OsdStopping OsdPgTemp OsdStats ClusterLog Ping Maps]
                                                   mon [Mon Osd Mds Client] osd [Osd]    mds [Osd] client [Osd]
    5001 Notice        RestoredStores    Field    [Maps]         mon []    osd [Mon]    mds [Mon] client [Mon]
    5002 Standing      RestoredStores    Field    [MonHello MonRaft MonCheckpoint]
                                                                 mon [Mon] osd []       mds []    client []
    5003 Heads         RestoredStores    Field    [LeaseAck]     mon []    osd [Osd]    mds []    client []
    5004 Served        ReplicaReads      Field    [Lease]        mon []    osd [Osd]    mds []    client []
    5005 Reach         PartialPartitions Field    [OsdStats]     mon [Osd] osd []       mds []    client []
    5006 ShardReport   ErasureCoding     Field    [OsdStats]     mon [Osd] osd []       mds []    client []
    5007 StoreReport   Compression       Field    [OsdStats]     mon [Osd] osd []       mds []    client []
    5008 SecondPass    ResumableScrub    Field    [ScrubRequest] mon []    osd [Osd]    mds []    client []
    5009 CodingReport  CodedUpkeep       Field    [OsdStats]     mon [Osd] osd []       mds []    client []
    5010 LinkReport    SlowLinks         Field    [OsdStats]     mon [Osd] osd []       mds []    client []
    5011 DoubtfulLog   DoubtfulLogs      Field    [PgNotify]     mon []    osd [Osd]    mds []    client []

    6000 BadLinks      PartialPartitions Embedded [OsdBoot]      mon [Osd] osd []       mds []    client []
    6001 TcpOnly       PartialPartitions Embedded [MonHello]     mon [Mon] osd []       mds []    client []
    6002 Seal          Encryption        Embedded [MonHello]     mon [Mon] osd []       mds []    client []
    6003 Offer         RestoredStores    Embedded [Command]      mon [Osd] osd []       mds []    client []
    6004 RejoinRequest RestoredStores    Embedded [Command]      mon [Osd] osd []       mds []    client []
    6005 Rejoin        RestoredStores    Embedded [CommandReply] mon []    osd [Mon]    mds []    client []
    6006 LogAsk        BucketReplication Embedded [OsdOp]        mon []    osd [Client] mds []    client []
    6007 Stamp         BucketReplication Embedded [OsdOp]        mon []    osd [Client] mds []    client []
}
