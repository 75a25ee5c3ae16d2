//! An entry of the blocklist as bytes.
//!
//! Field 1 is the fence as text. Release 869d5aa wrote a client's number there, as a fixed64. Such
//! an entry must be encoded again as it was, because the osdmap's hash covers it.

use crate::{Fence, MapError};
use bytes::{Buf, BufMut};
use prost::encoding::{self, DecodeContext, WireType};
use prost::{DecodeError, Message};

const WHO: u32 = 1;
const UNTIL: u32 = 2;

#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct Blocked {
    who: String,
    number: Option<u64>,
    /// Absent: it is taken off the list.
    pub until_ms: Option<u64>,
}

pub(super) fn blocked(who: &Fence, until_ms: Option<u64>) -> Blocked {
    match who.run.filter(|&run| *who == Fence::of_number(run)) {
        Some(run) => Blocked { who: String::new(), number: Some(run), until_ms },
        None => Blocked { who: who.to_string(), number: None, until_ms },
    }
}

pub(super) fn fence(raw: &Blocked, what: &'static str) -> Result<Fence, MapError> {
    match raw.number {
        Some(number) => Ok(Fence::of_number(number)),
        None => raw.who.parse().map_err(|error| MapError::malformed(what, error)),
    }
}

impl Message for Blocked {
    fn encode_raw(&self, out: &mut impl BufMut) {
        match &self.number {
            Some(number) => encoding::fixed64::encode(WHO, number, out),
            None => encoding::string::encode(WHO, &self.who, out),
        }
        if let Some(until_ms) = &self.until_ms {
            encoding::uint64::encode(UNTIL, until_ms, out);
        }
    }

    fn merge_field(
        &mut self,
        tag: u32,
        kind: WireType,
        input: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), DecodeError> {
        match (tag, kind) {
            (WHO, WireType::SixtyFourBit) => {
                encoding::fixed64::merge(kind, self.number.insert(0), input, context)
            }
            (WHO, _) => encoding::string::merge(kind, &mut self.who, input, context),
            (UNTIL, _) => encoding::uint64::merge(kind, self.until_ms.insert(0), input, context),
            _ => encoding::skip_field(kind, tag, input, context),
        }
    }

    fn encoded_len(&self) -> usize {
        let who = match &self.number {
            Some(number) => encoding::fixed64::encoded_len(WHO, number),
            None => encoding::string::encoded_len(WHO, &self.who),
        };
        who + self.until_ms.map_or(0, |until_ms| encoding::uint64::encoded_len(UNTIL, &until_ms))
    }

    fn clear(&mut self) {
        *self = Blocked::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_of_both_releases_keep_their_bytes() {
        let by_number: &[u8] = &[0x09, 7, 0, 0, 0, 0, 0, 0, 0, 0x10, 5];
        let by_name: &[u8] = b"\x0a\x0aclient.a:7\x10\x05";
        for (bytes, text) in [(by_number, "client.*:7"), (by_name, "client.a:7")] {
            let raw = Blocked::decode(bytes).unwrap();
            let who = fence(&raw, "test").unwrap();
            assert_eq!((who.to_string().as_str(), raw.until_ms), (text, Some(5)));
            assert_eq!(blocked(&who, raw.until_ms).encode_to_vec(), bytes);
        }
        assert!("client.*:7".parse::<Fence>().is_err(), "no command may make one");
    }
}
