//! The two extensions of release 0.3.0 that lie inside an index call. These bytes are frozen.
//!
//! They belong to `legacy.rs` of `nacre-extension`, which calls this file. They are here because
//! this crate lies below that one, and its released functions have to encode and run such calls.
//!
//! - A call of the change log is a `Get` or an `Amend` without a key, which earlier releases refuse.
//! - A [`Stamp`] is a `Put`'s invocation with a prefix, for whose length they refuse it too.

use crate::call::{Amend, Ask, Call, Condition, Effect, Get, LogAsk, Put};
use crate::check::{Invalid, ROW_BYTES_MAX};
use crate::stamp::Stamp;
use bytes::Bytes;
use prost::Message as _;

/// Longer than any other invocation.
const STAMP_PREFIX: [u8; 33] = [0; 33];

#[derive(Clone, PartialEq, prost::Message)]
struct LogCall {
    #[prost(oneof = "LogAsk", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10")]
    ask: Option<LogAsk>,
}

impl LogAsk {
    pub(crate) fn into_call(self) -> Call {
        let effect = self.effect();
        let bytes = Bytes::from(LogCall { ask: Some(self) }.encode_to_vec());
        if effect == Effect::Reads {
            let condition = Some(Condition { if_match: vec![bytes], ..Condition::default() });
            Get { condition, ..Get::default() }.into()
        } else {
            Amend { extra: Some(bytes), ..Amend::default() }.into()
        }
    }

    /// `None` if the call is an ordinary one.
    #[doc(hidden)]
    pub fn in_call(call: &Call) -> Option<Result<LogAsk, Invalid>> {
        match call.ask.as_ref()? {
            Ask::Get(get) => LogAsk::in_get(get),
            Ask::Amend(amend) => LogAsk::in_amend(amend),
            _ => None,
        }
    }

    pub(crate) fn in_get(get: &Get) -> Option<Result<LogAsk, Invalid>> {
        let bytes = get.condition.as_ref().and_then(|it| it.if_match.first());
        get.key.is_empty().then(|| LogAsk::decode(bytes, Effect::Reads))
    }

    pub(crate) fn in_amend(amend: &Amend) -> Option<Result<LogAsk, Invalid>> {
        amend.key.is_empty().then(|| LogAsk::decode(amend.extra.as_ref(), Effect::Frees))
    }

    /// The OSD checks capabilities by the effect of the outer call, so a `Get` must carry no change.
    fn decode(bytes: Option<&Bytes>, outer: Effect) -> Result<LogAsk, Invalid> {
        bytes
            .filter(|bytes| bytes.len() <= ROW_BYTES_MAX)
            .and_then(|bytes| LogCall::decode(bytes.clone()).ok()?.ask)
            .filter(|ask| ask.effect() == outer)
            .ok_or_else(|| Invalid("a key has at least one byte".into()))
    }
}

impl Stamp {
    /// The value for [`Put::invocation`].
    pub fn to_invocation(self) -> Bytes {
        [&STAMP_PREFIX[..], &self.encode_to_vec()].concat().into()
    }

    /// `None` if the call is not a put with a stamp.
    #[doc(hidden)]
    pub fn in_call(call: &Call) -> Option<Stamp> {
        let Some(Ask::Put(put)) = &call.ask else { return None };
        Stamp::in_put(put)
    }

    pub(crate) fn in_put(put: &Put) -> Option<Stamp> {
        Stamp::decode(put.invocation.strip_prefix(&STAMP_PREFIX)?).ok()
    }
}
