//! Listing objects with an iterator, or between two cursors.
//!
//! Objects are listed in the order of their keys, which begin with the pool and the bit-reversed
//! hash. A position is a byte string that sorts among those keys and equals none of them.

use super::context::ALL_NAMESPACES;
use super::{Io, Place};
use crate::connection::{Connection, lock};
use crate::pointers::{Buffer, Handle, Ptr, Text};
use nacre_ceph::{Error, Result};
use nacre_client::ListCursor;
use nacre_types::{ObjectId, PoolId};
use std::sync::{Arc, Mutex};

const PAGE_ENTRIES: usize = 1000;
/// The number of hashes, and so the place after a pool's last object.
const HASHES: u64 = 1 << 32;

type Position = Vec<u8>;
/// `rados_object_list_cursor`.
type Cursor = Handle<Mutex<Position>>;
/// `rados_list_ctx_t`.
type List = Handle<Mutex<Listing>>;
/// `rados_object_list_item`: the name, the namespace and the locator key.
type Item = [Name; 3];

#[derive(Clone, Copy)]
#[repr(C)]
pub struct Name {
    length: usize,
    text: Text,
}

fn position(pool: PoolId, reversed_hash: u64) -> Position {
    (u64::from(pool.0) * HASHES + reversed_hash).to_be_bytes().into()
}

fn before(object: &ObjectId) -> Position {
    let mut key = object.key();
    key.pop();
    key
}

/// The pool and the reversed hash of a position.
fn prefix(position: &[u8]) -> u64 {
    u64::from_be_bytes(position.first_chunk().copied().unwrap_or_default())
}

fn read(cursor: Cursor) -> Result<Position> {
    Ok(lock(&*cursor.get()?).clone())
}

/// The program passes a cursor of its own, which is moved.
fn store(cursor: Ptr<Cursor>, position: Position) -> Result<()> {
    *lock(&*cursor.get()?.get()?) = position;
    Ok(())
}

pub struct Listing {
    connection: Arc<Connection>,
    place: Place,
    pool: PoolId,
    page: std::vec::IntoIter<ObjectId>,
    next_page: Position,
    end: Position,
    /// It is just before the object that was returned last.
    current: Position,
    /// The name and namespace that the program may still be reading.
    lent: [String; 2],
}

impl Listing {
    fn new(io: Io) -> Result<Listing> {
        let io = io.get()?;
        if lock(&io.snapshots).read.is_some() {
            return Err(Error::unsupported("not supported: listing the objects of a snapshot"));
        }
        Ok(Listing {
            connection: io.connection.clone(),
            place: io.place_to_list()?,
            pool: io.pool,
            page: Default::default(),
            next_page: position(io.pool, 0),
            end: position(io.pool, HASHES),
            current: position(io.pool, 0),
            lent: Default::default(),
        })
    }

    fn hash(&self) -> u32 {
        (prefix(&self.current) as u32).reverse_bits()
    }

    fn seek(&mut self, to: Position) -> u32 {
        (self.page, self.next_page, self.current) = (Default::default(), to.clone(), to);
        self.hash()
    }

    fn advance(&mut self, page_entries: usize) -> Result<Option<ObjectId>> {
        while self.page.as_slice().is_empty() && self.next_page < self.end {
            let (place, cursor) = (self.place.clone(), ListCursor::after(self.next_page.clone()));
            let (page, next) = self.connection.call(async move |session| {
                let (pool, all) = (place.pool(&session).await?, place.namespace == ALL_NAMESPACES);
                Ok(pool.list_page(cursor, page_entries as u32, all).await?)
            })?;
            let ids = page.iter().map(|it| {
                ObjectId::stored(self.pool, &it.namespace, &it.name).map_err(|_| libc::EIO.into())
            });
            self.page = ids.collect::<Result<Vec<_>>>()?.into_iter();
            self.next_page = next.map_or_else(|| self.end.clone(), |next| next.key().into());
        }
        let object = self.page.next().filter(|object| object.key() < self.end);
        self.current = object.as_ref().map_or_else(|| self.end.clone(), before);
        Ok(object)
    }
}

export!(
    fn rados_nobjects_list_open(io: Io, list: Ptr<List>) -> i32 {
        list.required()?.set(Handle::new(Listing::new(io)?.into()))
    }

    fn rados_nobjects_list_close(list: List) {
        list.release()
    }

    fn rados_nobjects_list_next2(
        list: List,
        name: Ptr<Text>,
        locator: Ptr<Text>,
        namespace: Ptr<Text>,
        name_length: Ptr<usize>,
        locator_length: Ptr<usize>,
        namespace_length: Ptr<usize>,
    ) -> i32 {
        let (list, name) = (list.get()?, name.required()?);
        let mut list = lock(&list);
        let object = list.advance(PAGE_ENTRIES)?.ok_or(libc::ENOENT)?;
        name_length.offer(object.name.len());
        namespace_length.offer(object.namespace.len());
        locator_length.offer(0);
        list.lent = [object.name + "\0", object.namespace + "\0"];
        locator.offer(Text::NULL);
        namespace.offer(Ptr::lend(list.lent[1].as_bytes()));
        name.set(Ptr::lend(list.lent[0].as_bytes()))
    }

    fn rados_nobjects_list_next(
        list: List,
        name: Ptr<Text>,
        locator: Ptr<Text>,
        namespace: Ptr<Text>,
    ) -> i32 {
        let none = Ptr::NULL;
        Ok(rados_nobjects_list_next2(list, name, locator, namespace, none, none, none))
    }

    fn rados_nobjects_list_get_pg_hash_position(list: List) -> u32 {
        Ok(lock(&*list.get()?).hash())
    }

    fn rados_nobjects_list_seek(list: List, hash: u32) -> u32 {
        let list = list.get()?;
        let to = position(lock(&list).pool, hash.reverse_bits().into());
        Ok(lock(&list).seek(to))
    }

    fn rados_nobjects_list_seek_cursor(list: List, cursor: Cursor) -> u32 {
        Ok(lock(&*list.get()?).seek(read(cursor)?))
    }

    fn rados_nobjects_list_get_cursor(list: List, cursor: Ptr<Cursor>) -> i32 {
        cursor.required()?.set(Handle::new(lock(&*list.get()?).current.clone().into()))
    }

    fn rados_object_list_begin(io: Io) -> Cursor {
        Ok(Handle::new(position(io.get()?.pool, 0).into()))
    }

    fn rados_object_list_end(io: Io) -> Cursor {
        Ok(Handle::new(position(io.get()?.pool, HASHES).into()))
    }

    fn rados_object_list_is_end(io: Io, cursor: Cursor) -> i32 {
        Ok((read(cursor)? >= position(io.get()?.pool, HASHES)).into())
    }

    fn rados_object_list_cursor_free(_io: Io, cursor: Cursor) {
        cursor.release()
    }

    fn rados_object_list_cursor_cmp(_io: Io, left: Cursor, right: Cursor) -> i32 {
        Ok(read(left)?.cmp(&read(right)?) as i32)
    }

    fn rados_object_list(
        io: Io,
        start: Cursor,
        end: Cursor,
        room: usize,
        _filter: Buffer,
        filter_length: usize,
        items: Ptr<Item>,
        next: Ptr<Cursor>,
    ) -> i32 {
        // The program may free all items, whatever the result.
        let none = Name { length: 0, text: Text::NULL };
        (0..room).try_for_each(|at| items.add(at).set([none; 3]).map(drop))?;
        if filter_length > 0 {
            return Err(Error::unsupported("not supported: filters in listings"));
        } else if room == 0 || read(start)? > read(end)? {
            return Err(libc::EINVAL.into());
        }
        let (mut list, mut objects) =
            (Listing { end: read(end)?, ..Listing::new(io)? }, Vec::new());
        list.seek(read(start)?);
        // The listing stops on the first object that does not fit, where the next call begins.
        while let Some(object) =
            list.advance(PAGE_ENTRIES.min(room) + 1)?.filter(|_| objects.len() < room)
        {
            objects.push(object);
        }
        store(next, list.current)?;
        let name = |text: &str| Name { length: text.len(), text: Text::new(text) };
        let item = |object: &ObjectId| [name(&object.name), name(&object.namespace), none];
        items.put(room, &objects.iter().map(item).collect::<Vec<_>>())
    }

    fn rados_object_list_free(count: usize, items: Ptr<Item>) {
        items.slice(count)?.iter().flatten().for_each(|name| name.text.free());
        Ok(())
    }

    fn rados_object_list_slice(
        _io: Io,
        start: Cursor,
        end: Cursor,
        number: usize,
        count: usize,
        slice_start: Ptr<Cursor>,
        slice_end: Ptr<Cursor>,
    ) {
        let (start, end) = (read(start)?, read(end)?);
        let width = u128::from(prefix(&end).saturating_sub(prefix(&start)));
        let boundary = |at: usize| {
            if at >= count {
                return end.clone();
            }
            let offset = (width * at as u128 / count as u128) as u64;
            start.clone().max((prefix(&start) + offset).to_be_bytes().into())
        };
        store(slice_start, boundary(number))?;
        store(slice_end, boundary(number.saturating_add(1)))
    }
);
