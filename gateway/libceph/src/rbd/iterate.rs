//! Walks over an image's data or changes. The callbacks run on the caller's thread.

use super::image::{Image, Rbd};
use super::snapshots::by_id;
use crate::pointers::{Argument, Buffer, Ptr, Text};
use nacre_ceph::images::diff::{Diff, Question};
use nacre_ceph::{Error, Result};
use nacre_client::image::Segment;
use std::rc::Rc;
use tokio::sync::Mutex;

type DiffCallback = Option<extern "C" fn(u64, usize, i32, Argument) -> i32>;
type ReadCallback = Option<extern "C" fn(u64, usize, Buffer, Argument) -> i32>;

const INCLUDE_PARENT: u32 = 1;
const WHOLE_OBJECT: u32 = 2;

/// Returns the first negative result of the callback.
fn diff(
    image: &Image,
    question: Question,
    callback: DiffCallback,
    argument: Argument,
) -> Result<i32> {
    let (callback, open) = (callback.ok_or(libc::EINVAL)?, image.key);
    let key = image.connection.call(async move |session| {
        let open = session.get(open)?;
        open.flush().await?;
        Ok(session.insert(Rc::new(Mutex::new(Diff::new(&open.disk.view(), question)?))))
    })?;
    let next = async move |session: Rc<crate::connection::Session>| {
        let (open, diff) = (session.get(open)?, session.get(key)?);
        open.disk.reading(async |image| Ok(diff.lock().await.next_through(image).await)).await?
    };
    let walk = || {
        while let Some(page) = image.connection.call(next)? {
            for extent in page {
                let code = callback(
                    extent.offset,
                    extent.length as usize,
                    extent.allocated.into(),
                    argument,
                );
                if code < 0 {
                    return Ok(code);
                }
            }
        }
        Ok(0)
    };
    let result = walk();
    image.connection.spawn(async move |session| drop(session.remove(key))).and(result)
}

fn question(since: Option<String>, offset: u64, length: u64, flags: u32) -> Question {
    let (includes_parent, whole_objects) = (flags & INCLUDE_PARENT != 0, flags & WHOLE_OBJECT != 0);
    Question { range: offset..offset.saturating_add(length), since, includes_parent, whole_objects }
}

export!(
    fn rbd_diff_iterate(
        image: Rbd,
        since: Text,
        offset: u64,
        length: u64,
        callback: DiffCallback,
        argument: Argument,
    ) -> i32 {
        Ok(rbd_diff_iterate2(image, since, offset, length, 1, 0, callback, argument))
    }

    fn rbd_diff_iterate2(
        image: Rbd,
        since: Text,
        offset: u64,
        length: u64,
        includes_parent: u8,
        whole_objects: u8,
        callback: DiffCallback,
        argument: Argument,
    ) -> i32 {
        let flags = u32::from(includes_parent != 0) * INCLUDE_PARENT
            + u32::from(whole_objects != 0) * WHOLE_OBJECT;
        diff(&*image.get()?, question(since.optional()?, offset, length, flags), callback, argument)
    }

    fn rbd_diff_iterate3(
        image: Rbd,
        since: u64,
        offset: u64,
        length: u64,
        flags: u32,
        callback: DiffCallback,
        argument: Argument,
    ) -> i32 {
        if flags & !(INCLUDE_PARENT | WHOLE_OBJECT) != 0 {
            return Err(Error::invalid("unknown flags"));
        }
        let since = if since == 0 { None } else { Some(by_id(image, since)?.name) };
        diff(&*image.get()?, question(since, offset, length, flags), callback, argument)
    }

    fn rbd_read_iterate(
        image: Rbd,
        offset: u64,
        length: u64,
        callback: ReadCallback,
        argument: Argument,
    ) -> i64 {
        let (image, callback) = (image.get()?, callback.ok_or(libc::EINVAL)?);
        let (info, mut done) = (image.info()?, 0);
        let length = length.min(info.size.checked_sub(offset).ok_or(libc::EINVAL)?);
        while done < length {
            let (at, count) = (offset + done, info.object_bytes.min(length - done));
            let read = async move |open: &nacre_client::Image| open.read_segments(at, count).await;
            for segment in image.call(async move |disk| Ok(disk.reading(read).await?))? {
                let (count, data) = match &segment {
                    Segment::Data(data) => (data.len(), Ptr::lend(data)),
                    Segment::Zero(count) => (*count as usize, Ptr::NULL),
                };
                match callback(done, count, data, argument) {
                    0.. => done += count as u64,
                    code => return Ok(code.into()),
                }
            }
        }
        Ok(done as i64)
    }

    fn rbd_read_iterate2(
        image: Rbd,
        offset: u64,
        length: u64,
        callback: ReadCallback,
        argument: Argument,
    ) -> i32 {
        Ok(rbd_read_iterate(image, offset, length, callback, argument).min(0) as i32)
    }
);
