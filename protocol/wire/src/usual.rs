//! Decodes a usual write for a replica: its `RepOp`, and the log entry and the transaction in that.
//!
//! prost's decoders take more instructions. These know only the fields of such a write, and
//! return `None` for anything else, damaged or not. prost then decides, so it alone defines the format.

#[cfg(test)]
mod tests;

use crate::ObjectName;
use crate::messages::{LogEntry, RepOp};
use crate::op::{Extent, Version};
use crate::transaction::{OnExtent, OnPairs, Op, OpMessage, Pair, TransactionBody};
use Value::{Fixed, Nested, Number};
use bytes::Bytes;
use prost::encoding::decode_varint;
use prost::{DecodeError, Message as _};

/// A field's value, by its wire type. `Nested` also stands for strings and bytes.
enum Value<'a> {
    Number(u64),
    Fixed(u64),
    Nested(&'a [u8]),
}

/// Takes the next field, and returns its tag and its value.
#[inline(always)]
fn next_field<'a>(rest: &mut &'a [u8]) -> Option<(u64, Value<'a>)> {
    let key: u64 = next_number(rest)?;
    let value: Value<'a> = match key & 7 {
        0 => Number(next_number(rest)?),
        1 => Fixed(u64::from_le_bytes(rest.split_off(..8)?.try_into().ok()?)),
        2 => {
            let length: usize = next_number(rest)?.try_into().ok()?;
            Nested(rest.split_off(..length)?)
        }
        _ => return None,
    };
    Some((key >> 3, value))
}

#[inline(always)]
fn next_number(rest: &mut &[u8]) -> Option<u64> {
    match **rest {
        [small @ ..0x80, ..] => rest.split_off_first().map(|_| small.into()),
        _ => decode_varint(rest).ok(),
    }
}

/// A message whose fields are numbers with the tags 1 to `N`.
fn numbers<const N: usize>(mut rest: &[u8]) -> Option<[u64; N]> {
    let mut all: [u64; N] = [0; N];
    while !rest.is_empty() {
        let (tag, Number(number)) = next_field(&mut rest)? else { return None };
        *all.get_mut(usize::try_from(tag).ok()?.checked_sub(1)?)? = number;
    }
    Some(all)
}

fn version(bytes: &[u8]) -> Option<Version> {
    numbers(bytes).map(|[epoch, seq]| Version { epoch, seq })
}

pub(crate) fn rep_op(mut rest: &[u8]) -> Option<RepOp> {
    let mut op: RepOp = RepOp::default();
    while !rest.is_empty() {
        // A second occurrence of a message would have to be merged into the first.
        match next_field(&mut rest)? {
            (1, Number(interval)) => op.interval = interval,
            (2, Nested(it)) if op.version.is_none() => op.version = Some(version(it)?),
            (3, Nested(it)) => op.transaction = Bytes::copy_from_slice(it),
            (4, Nested(it)) => op.entries.push(Bytes::copy_from_slice(it)),
            (5, Nested(it)) if op.committed_to.is_none() => op.committed_to = Some(version(it)?),
            _ => return None,
        }
    }
    Some(op)
}

fn object_name(mut rest: &[u8]) -> Option<ObjectName> {
    let mut object: ObjectName = ObjectName::default();
    while !rest.is_empty() {
        match next_field(&mut rest)? {
            (1, Number(pool)) => object.pool = pool as u32,
            (2, Nested(text)) => object.namespace = str::from_utf8(text).ok()?.into(),
            (3, Nested(text)) => object.name = str::from_utf8(text).ok()?.into(),
            _ => return None,
        }
    }
    Some(object)
}

fn log_entry(mut rest: &[u8]) -> Option<LogEntry> {
    let mut entry: LogEntry = LogEntry::default();
    while !rest.is_empty() {
        match next_field(&mut rest)? {
            (1, Number(kind)) => entry.kind = kind as i32,
            (2, Nested(it)) if entry.object.is_none() => entry.object = Some(object_name(it)?),
            (3, Nested(it)) if entry.version.is_none() => entry.version = Some(version(it)?),
            (4, Nested(it)) if entry.prior_version.is_none() => {
                entry.prior_version = Some(version(it)?);
            }
            (5, Number(client)) => entry.client = client,
            (6, Number(request)) => entry.request = request,
            (7, Number(ms)) => entry.modified_ms = ms,
            (9, Nested(it)) if entry.extents.is_empty() => {
                let [offset, length] = numbers(it)?;
                entry.extents = vec![Extent { offset, length }];
            }
            (12, Nested(answer)) => entry.answer = Bytes::copy_from_slice(answer),
            (13, Number(seq)) => entry.answered_below = seq,
            (15, Nested(mut packed)) => {
                while !packed.is_empty() {
                    entry.unanswered.push(next_number(&mut packed)?);
                }
            }
            (16, Fixed(entity)) => entry.entity = entity,
            _ => return None,
        }
    }
    Some(entry)
}

fn pair(mut rest: &[u8]) -> Option<Pair> {
    let (1, Nested(key)) = next_field(&mut rest)? else { return None };
    let (2, Nested(value)) = next_field(&mut rest)? else { return None };
    let (key, value) = (Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
    rest.is_empty().then_some(Pair { key, value })
}

/// A write, or xattrs for the first object.
fn operation(mut rest: &[u8]) -> Option<Op> {
    let op: Op = match next_field(&mut rest)? {
        (2, Nested(it)) => {
            let [object, offset, length] = numbers(it)?;
            Op::Write(OnExtent { object: object as u32, offset, length })
        }
        (6, Nested(mut fields)) => {
            let mut pairs: Vec<Pair> = Vec::with_capacity(2);
            while !fields.is_empty() {
                let (2, Nested(it)) = next_field(&mut fields)? else { return None };
                pairs.push(pair(it)?);
            }
            Op::SetAttrs(OnPairs { object: 0, pairs })
        }
        _ => return None,
    };
    rest.is_empty().then_some(op)
}

fn transaction(mut rest: &[u8]) -> Option<TransactionBody> {
    let mut body = TransactionBody { pg: 0, objects: Vec::new(), ops: Vec::with_capacity(4) };
    while !rest.is_empty() {
        match next_field(&mut rest)? {
            (1, Number(pg)) => body.pg = pg,
            (2, Nested(it)) if body.objects.is_empty() => body.objects = vec![object_name(it)?],
            (3, Nested(it)) => body.ops.push(OpMessage { op: Some(operation(it)?) }),
            _ => return None,
        }
    }
    Some(body)
}

impl LogEntry {
    /// Gives the same result as `decode`.
    #[doc(hidden)]
    pub fn decode_quickly(bytes: &[u8]) -> Result<LogEntry, DecodeError> {
        log_entry(bytes).map_or_else(|| LogEntry::decode(bytes), Ok)
    }
}

impl TransactionBody {
    /// Gives the same result as `decode`.
    pub(crate) fn decode_quickly(bytes: &[u8]) -> Result<TransactionBody, DecodeError> {
        transaction(bytes).map_or_else(|| TransactionBody::decode(bytes), Ok)
    }
}
