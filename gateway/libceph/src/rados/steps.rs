//! The steps of an operation, built from the program's arguments, and where their results go.

use super::pairs::{Iter, Pairs};
use crate::connection::lock;
use crate::pointers::{Buffer, Handle, Ptr, Text};
use bytes::Bytes;
use nacre_ceph::{Error, Result};
use nacre_client::{ObjectRequest, Response};
use nacre_types::SnapId;
use nacre_wire::op::Comparison;
use nacre_wire::transaction::{DATA_BYTES_MAX, OBJECT_BYTES_MAX};
use std::cmp::Ordering;
use std::ops::Range;
use std::sync::{Arc, Mutex};

/// `rados_read_op_t` and `rados_write_op_t`. Adding a step cannot fail, so the first error is kept,
/// and running the operation returns it.
pub type Op = Handle<Mutex<Result<Vec<Step>>>>;

#[derive(Clone)]
pub struct Step {
    pub action: Action,
    pub result: Ptr<i32>,
    /// The operation continues if this step fails.
    pub may_fail: bool,
}

#[derive(Clone)]
pub enum Action {
    Create { exclusive: bool },
    Change(ObjectRequest),
    SetOmap(Vec<(Bytes, Bytes)>),
    RemoveOmapRange(Range<Bytes>),
    Rollback(SnapId),
    AssertVersion(u64),
    CompareData { offset: u64, expected: Bytes },
    CompareXattr(ObjectRequest),
    CompareOmap { key: Bytes, order: Ordering, value: Bytes, is_created: bool },
    Read { offset: u64, length: usize, buffer: Buffer, count: Ptr<usize> },
    Stat { size: Ptr<u64>, seconds: Ptr<libc::time_t>, time: Ptr<libc::timespec> },
    GetXattr { name: Bytes, buffer: Buffer, room: usize },
    GetXattrs(Ptr<Iter>),
    List(List),
}

/// A request for pairs, and the iterator that receives at most `limit` of them.
#[derive(Clone)]
pub struct List {
    pub request: ObjectRequest,
    pub pairs: Arc<Mutex<Pairs>>,
    pub limit: usize,
    pub with_values: bool,
    pub more: Ptr<u8>,
}

pub fn add(op: Op, action: Result<Action>, result: Ptr<i32>) -> Result<()> {
    let op = op.get()?;
    let mut op = lock(&op);
    match (&mut *op, action) {
        (Ok(steps), Ok(action)) => steps.push(Step { action, result, may_fail: false }),
        (Ok(_), Err(error)) => *op = Err(error),
        (Err(_), _) => {}
    }
    Ok(())
}

/// A name or key, which need not be UTF-8.
pub fn key(text: Text) -> Result<Bytes> {
    text.raw().map(Bytes::copy_from_slice)
}

/// Copies an array of buffers, or of strings if there are no lengths.
pub fn array(items: Ptr<Buffer>, lengths: Option<Ptr<usize>>, count: usize) -> Result<Vec<Bytes>> {
    let copy = |(at, &item): (usize, &Buffer)| match lengths {
        Some(lengths) => item.bytes(lengths.add(at).get()?),
        None => key(item),
    };
    items.slice(count)?.iter().enumerate().map(copy).collect()
}

/// Returns the length, if it is worth copying. A write is atomic, so it must fit one request.
fn checked(offset: u64, length: usize) -> Result<usize> {
    if length > DATA_BYTES_MAX || offset > OBJECT_BYTES_MAX {
        return Err(libc::EFBIG.into());
    }
    Ok(length)
}

impl Action {
    pub fn write(data: Buffer, length: usize, offset: u64) -> Result<Action> {
        Ok(Action::Change(
            ObjectRequest::new().write(offset, data.bytes(checked(offset, length)?)?),
        ))
    }

    pub fn write_full(data: Buffer, length: usize) -> Result<Action> {
        Ok(Action::Change(ObjectRequest::new().write_full(data.bytes(checked(0, length)?)?)))
    }

    pub fn append(data: Buffer, length: usize) -> Result<Action> {
        Ok(Action::Change(ObjectRequest::new().append(data.bytes(checked(0, length)?)?)))
    }

    pub fn write_same(data: Buffer, length: usize, total: usize, offset: u64) -> Result<Action> {
        if length == 0 || !total.is_multiple_of(length) {
            return Err(Error::invalid("the length to write is not a multiple of the pattern's"));
        } else if total == 0 {
            return Ok(Action::Change(ObjectRequest::new().zero(0, 0)));
        }
        let data = data.slice(length)?.repeat(checked(offset, total)? / length);
        Ok(Action::Change(ObjectRequest::new().write(offset, data)))
    }

    pub fn remove() -> Action {
        Action::Change(ObjectRequest::new().remove())
    }

    pub fn truncate(size: u64) -> Action {
        Action::Change(ObjectRequest::new().truncate(size))
    }

    pub fn set_xattr(name: Text, value: Buffer, length: usize) -> Result<Action> {
        Ok(Action::Change(ObjectRequest::new().set_xattr(name.raw()?, value.bytes(length)?)))
    }

    pub fn remove_xattr(name: Text) -> Result<Action> {
        Ok(Action::Change(ObjectRequest::new().remove_xattr(name.raw()?)))
    }

    pub fn compare_data(data: Buffer, length: usize, offset: u64) -> Result<Action> {
        Ok(Action::CompareData { offset, expected: data.bytes(checked(offset, length)?)? })
    }

    /// Ceph has the stored value on the right of the operator, and Nacre has it on the left.
    pub fn compare_xattr(name: Text, operator: u8, value: Buffer, length: usize) -> Result<Action> {
        let comparison = match operator {
            1 => Comparison::Equal,
            2 => Comparison::NotEqual,
            3 => Comparison::Less,
            4 => Comparison::LessOrEqual,
            5 => Comparison::Greater,
            6 => Comparison::GreaterOrEqual,
            _ => return Err(Error::invalid(format!("{operator} is not a comparison"))),
        };
        let (name, value) = (name.raw()?, value.bytes(length)?);
        Ok(Action::CompareXattr(ObjectRequest::new().stat().compare_xattr(name, comparison, value)))
    }

    /// Here Ceph has the stored value on the left.
    pub fn compare_omap(key: Result<Bytes>, operator: u8, value: Result<Bytes>) -> Result<Action> {
        let order = match operator {
            1 => Ordering::Equal,
            3 => Ordering::Greater,
            5 => Ordering::Less,
            _ => return Err(Error::invalid("omap values are compared with EQ, GT or LT")),
        };
        Ok(Action::CompareOmap { is_created: false, key: key?, order, value: value? })
    }

    pub fn read(buffer: Buffer, length: usize, offset: u64, count: Ptr<usize>) -> Result<Action> {
        if length > i32::MAX as usize {
            return Err(libc::EDOM.into());
        }
        Ok(Action::Read { offset, length, buffer, count })
    }

    pub fn is_write(&self) -> bool {
        use Action::{Change, Create, RemoveOmapRange, Rollback, SetOmap};
        matches!(self, Create { .. } | Change(_) | SetOmap(_) | RemoveOmapRange(_) | Rollback(_))
    }

    pub fn is_comparison(&self) -> bool {
        use Action::{AssertVersion, CompareData, CompareOmap, CompareXattr};
        matches!(self, AssertVersion(_) | CompareData { .. } | CompareXattr(_) | CompareOmap { .. })
    }

    /// Whether it takes more than one request.
    pub fn needs_lookup(&self) -> bool {
        use Action::{AssertVersion, CompareOmap, Read, RemoveOmapRange, Rollback};
        matches!(self, RemoveOmapRange(_) | Rollback(_) | AssertVersion(_) | CompareOmap { .. })
            || matches!(self, Read { length, .. } if *length > DATA_BYTES_MAX)
    }

    /// Gives the program the result of operation `at`. Returns the number of bytes read.
    pub fn deliver(&self, response: &Response, at: usize) -> Result<i32> {
        match self {
            // The buffer has been filled piece by piece.
            Action::Read { offset, length, count, .. } if self.needs_lookup() => {
                let read = response.stat(at)?.size.saturating_sub(*offset).min(*length as u64);
                count.offer(read as usize);
                Ok(read as i32)
            }
            Action::Read { length, buffer, count, .. } => {
                buffer.put(*length, &response.data(at)).inspect(|&read| count.offer(read as usize))
            }
            Action::Stat { size, seconds, time } => {
                let stat = response.stat(at)?;
                let (tv_sec, ms) = ((stat.modified_ms / 1000) as _, stat.modified_ms % 1000);
                size.offer(stat.size);
                seconds.offer(tv_sec);
                time.offer(libc::timespec { tv_sec, tv_nsec: (ms * 1_000_000) as _ });
                Ok(0)
            }
            Action::GetXattr { buffer, room, .. } => buffer.put(*room, &response.data(at)),
            Action::GetXattrs(iterator) => {
                iterator.required()?.set(Handle::new(Pairs::new(response.pairs(at)?.0).into()))
            }
            Action::List(list) => {
                let (mut pairs, more) = response.pairs(at)?;
                list.more.offer((more || pairs.len() > list.limit).into());
                pairs.truncate(list.limit);
                if !list.with_values {
                    pairs.iter_mut().for_each(|(_, value)| value.clear());
                }
                *lock(&list.pairs) = Pairs::new(pairs);
                Ok(0)
            }
            _ => Ok(0),
        }
    }
}
