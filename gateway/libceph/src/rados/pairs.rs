//! The iterators over xattrs and omap entries.

use crate::connection::lock;
use crate::pointers::{Buffer, Handle, Ptr, Text};
use bytes::Bytes;
use nacre_ceph::Result;
use std::sync::{Arc, Mutex};

pub type Iter = Handle<Mutex<Pairs>>;

#[derive(Default)]
pub struct Pairs {
    /// Each key and value is followed by a zero byte, and stays valid as long as the iterator.
    entries: Vec<[Vec<u8>; 2]>,
    next: usize,
}

impl Pairs {
    pub fn new(pairs: Vec<(Bytes, Bytes)>) -> Pairs {
        let terminated = |bytes: Bytes| [&bytes[..], &[0]].concat();
        let entries = pairs.into_iter().map(|(key, value)| [key, value].map(terminated)).collect();
        Pairs { entries, next: 0 }
    }

    /// Gives the program an iterator that is empty until its operation has run.
    pub fn promise(iterator: Ptr<Iter>) -> Result<Arc<Mutex<Pairs>>> {
        let pairs = Arc::<Mutex<Pairs>>::default();
        iterator.required()?.set(Handle::from_arc(pairs.clone()))?;
        Ok(pairs)
    }
}

export!(
    fn rados_omap_get_next2(
        iterator: Iter,
        key: Ptr<Text>,
        value: Ptr<Buffer>,
        key_length: Ptr<usize>,
        value_length: Ptr<usize>,
    ) -> i32 {
        let pairs = iterator.get()?;
        let mut pairs = lock(&pairs);
        for (at, pointer, length) in [(0, key, key_length), (1, value, value_length)] {
            // An empty value is null, like everything after the end.
            let bytes =
                pairs.entries.get(pairs.next).map(|entry| &entry[at]).filter(|it| it.len() > 1);
            pointer.offer(bytes.map_or(Ptr::NULL, |bytes| Ptr::lend(bytes)));
            length.offer(bytes.map_or(0, |bytes| bytes.len() - 1));
        }
        pairs.next += 1;
        Ok(0)
    }

    fn rados_omap_get_next(
        iterator: Iter,
        key: Ptr<Text>,
        value: Ptr<Buffer>,
        length: Ptr<usize>,
    ) -> i32 {
        Ok(rados_omap_get_next2(iterator, key, value, Ptr::NULL, length))
    }

    fn rados_getxattrs_next(
        iterator: Iter,
        name: Ptr<Text>,
        value: Ptr<Buffer>,
        length: Ptr<usize>,
    ) -> i32 {
        Ok(rados_omap_get_next(iterator, name, value, length))
    }

    fn rados_omap_iter_size(iterator: Iter) -> u32 {
        Ok(lock(&*iterator.get()?).entries.len() as u32)
    }

    fn rados_omap_get_end(iterator: Iter) {
        iterator.release()
    }

    fn rados_getxattrs_end(iterator: Iter) {
        iterator.release()
    }
);
