//! Reading and writing, and the completions of asynchronous requests.

use super::cache::{Kind, Request};
use super::image::{Image, Rbd, wait_for};
use crate::completion::{Announce, Callback, Completion, Stage};
use crate::connection::lock;
use crate::pointers::{Argument, Buffer, Handle, IoVec, Ptr};
use bytes::Bytes;
use nacre_ceph::{Error, Result};
use std::sync::Arc;

type Done = Handle<Completion>;

/// The other flags of a request are advice on caching.
const FORCE_UNIT_ACCESS: i32 = 0x80;
const THICK_PROVISION: i32 = 1;
const EVENT_PIPE: i32 = 1;
const EVENT_EVENTFD: i32 = 2;

impl Request {
    fn new(kind: Kind, offset: u64, length: usize) -> Request {
        let returns_length = matches!(kind, Kind::Read(_));
        Request { kind, offset, length: length as u64, is_forced: false, returns_length }
    }

    fn read(offset: u64, buffers: &[IoVec]) -> Result<Request> {
        Ok(Request::new(Kind::Read(buffers.into()), offset, total(buffers)?))
    }

    fn write(offset: u64, data: Bytes, flags: i32) -> Request {
        let (length, is_forced) = (data.len(), flags & FORCE_UNIT_ACCESS != 0);
        Request { is_forced, ..Request::new(Kind::Write(data), offset, length) }
    }

    fn repeat(offset: u64, length: usize, pattern: Bytes) -> Result<Request> {
        if pattern.is_empty() || !length.is_multiple_of(pattern.len()) {
            return Err(Error::invalid("the length must be a multiple of the pattern's"));
        }
        let is_zero = pattern.iter().all(|&byte| byte == 0);
        Ok(Request::new(
            if is_zero { Kind::Discard } else { Kind::Repeat(pattern) },
            offset,
            length,
        ))
    }

    fn zeroes(offset: u64, length: usize, flags: i32) -> Result<Request> {
        match flags {
            0 => Ok(Request::new(Kind::Discard, offset, length)),
            THICK_PROVISION => {
                Ok(Request::new(Kind::Repeat(Bytes::from_static(&[0])), offset, length))
            }
            _ => Err(Error::invalid("unknown flags")),
        }
    }

    fn compare(offset: u64, expected: Bytes, new: Bytes, mismatch: Ptr<u64>) -> Result<Request> {
        let length =
            Some(new.len()).filter(|&length| length == expected.len()).ok_or(libc::EINVAL)?;
        Ok(Request::new(Kind::CompareAndWrite { expected, new, mismatch }, offset, length))
    }

    fn submit(
        self,
        image: &Image,
        done: Arc<Completion>,
        announce: Option<Announce>,
    ) -> Result<i32> {
        let (key, mut promise) = (image.key, done.promise(&image.connection)?);
        promise.announce = announce;
        // If this fails, the completion says so.
        let _ = image.connection.spawn(async move |session| match session.get(key) {
            Ok(open) => open.serve(self, promise).await,
            Err(error) => promise.finish(Err(error)),
        });
        Ok(0)
    }

    fn start(self, image: Rbd, done: Done) -> Result<i32> {
        let image = image.get()?;
        self.submit(&image, done.get()?, image.announce.get().cloned())
    }

    fn run(self, image: Rbd) -> Result<isize> {
        let (request, image) = (Request { returns_length: true, ..self }, image.get()?);
        Ok(wait_for(|done| request.submit(&image, done, None))? as isize)
    }
}

fn vectors<'a>(array: Ptr<IoVec>, count: i32) -> Result<&'a [IoVec]> {
    array.slice(usize::try_from(count).ok().filter(|&count| count > 0).ok_or(libc::EINVAL)?)
}

/// Checks the buffers, and adds their lengths.
fn total(buffers: &[IoVec]) -> Result<usize> {
    let lengths = buffers.iter().map(|buffer| Ok(buffer.base.slice(buffer.length)?.len()));
    Ok(Some(lengths.sum::<Result<usize>>()?)
        .filter(|&sum| sum <= i32::MAX as usize)
        .ok_or(libc::EINVAL)?)
}

fn gather(array: Ptr<IoVec>, count: i32) -> Result<Bytes> {
    let buffers = vectors(array, count)?;
    let mut all = Vec::with_capacity(total(buffers)?);
    for buffer in buffers {
        all.extend_from_slice(buffer.base.slice(buffer.length)?);
    }
    Ok(all.into())
}

export!(
    fn rbd_read(image: Rbd, offset: u64, length: usize, base: Buffer) -> isize {
        Request::read(offset, &[IoVec { base, length }])?.run(image)
    }

    fn rbd_read2(image: Rbd, offset: u64, length: usize, base: Buffer, _flags: i32) -> isize {
        Ok(rbd_read(image, offset, length, base))
    }

    fn rbd_aio_read(image: Rbd, offset: u64, length: usize, base: Buffer, done: Done) -> i32 {
        Request::read(offset, &[IoVec { base, length }])?.start(image, done)
    }

    fn rbd_aio_read2(
        image: Rbd,
        offset: u64,
        length: usize,
        base: Buffer,
        done: Done,
        _flags: i32,
    ) -> i32 {
        Ok(rbd_aio_read(image, offset, length, base, done))
    }

    fn rbd_aio_readv(image: Rbd, array: Ptr<IoVec>, count: i32, offset: u64, done: Done) -> i32 {
        Request::read(offset, vectors(array, count)?)?.start(image, done)
    }

    fn rbd_write(image: Rbd, offset: u64, length: usize, data: Buffer) -> isize {
        Ok(rbd_write2(image, offset, length, data, 0))
    }

    fn rbd_write2(image: Rbd, offset: u64, length: usize, data: Buffer, flags: i32) -> isize {
        Request::write(offset, data.bytes(length)?, flags).run(image)
    }

    fn rbd_aio_write(image: Rbd, offset: u64, length: usize, data: Buffer, done: Done) -> i32 {
        Ok(rbd_aio_write2(image, offset, length, data, done, 0))
    }

    fn rbd_aio_write2(
        image: Rbd,
        offset: u64,
        length: usize,
        data: Buffer,
        done: Done,
        flags: i32,
    ) -> i32 {
        Request::write(offset, data.bytes(length)?, flags).start(image, done)
    }

    fn rbd_aio_writev(image: Rbd, array: Ptr<IoVec>, count: i32, offset: u64, done: Done) -> i32 {
        Request::write(offset, gather(array, count)?, 0).start(image, done)
    }

    fn rbd_discard(image: Rbd, offset: u64, length: usize) -> i32 {
        i32::try_from(length).map_err(|_| libc::EINVAL)?;
        Ok(Request::new(Kind::Discard, offset, length).run(image)? as i32)
    }

    fn rbd_aio_discard(image: Rbd, offset: u64, length: usize, done: Done) -> i32 {
        Request::new(Kind::Discard, offset, length).start(image, done)
    }

    fn rbd_writesame(image: Rbd, offset: u64, length: usize, data: Buffer, size: usize) -> isize {
        Request::repeat(offset, length, data.bytes(size)?)?.run(image)
    }

    fn rbd_aio_writesame(
        image: Rbd,
        offset: u64,
        length: usize,
        data: Buffer,
        size: usize,
        done: Done,
    ) -> i32 {
        Request::repeat(offset, length, data.bytes(size)?)?.start(image, done)
    }

    fn rbd_write_zeroes(image: Rbd, offset: u64, length: usize, flags: i32) -> isize {
        Request::zeroes(offset, length, flags)?.run(image)
    }

    fn rbd_aio_write_zeroes(image: Rbd, offset: u64, length: usize, done: Done, flags: i32) -> i32 {
        Request::zeroes(offset, length, flags)?.start(image, done)
    }

    fn rbd_compare_and_write(
        image: Rbd,
        offset: u64,
        length: usize,
        old: Buffer,
        new: Buffer,
        mismatch: Ptr<u64>,
    ) -> isize {
        Request::compare(offset, old.bytes(length)?, new.bytes(length)?, mismatch)?.run(image)
    }

    fn rbd_aio_compare_and_write(
        image: Rbd,
        offset: u64,
        length: usize,
        old: Buffer,
        new: Buffer,
        done: Done,
        mismatch: Ptr<u64>,
    ) -> isize {
        Request::compare(offset, old.bytes(length)?, new.bytes(length)?, mismatch)?
            .start(image, done)
            .map(|_| 0)
    }

    fn rbd_aio_compare_and_writev(
        image: Rbd,
        offset: u64,
        old: Ptr<IoVec>,
        old_count: i32,
        new: Ptr<IoVec>,
        new_count: i32,
        done: Done,
        mismatch: Ptr<u64>,
    ) -> isize {
        Request::compare(offset, gather(old, old_count)?, gather(new, new_count)?, mismatch)?
            .start(image, done)
            .map(|_| 0)
    }

    fn rbd_flush(image: Rbd) -> i32 {
        Ok(Request::new(Kind::Flush, 0, 0).run(image)? as i32)
    }

    fn rbd_aio_flush(image: Rbd, done: Done) -> i32 {
        Request::new(Kind::Flush, 0, 0).start(image, done)
    }

    fn rbd_aio_create_completion(argument: Argument, callback: Callback, done: Ptr<Done>) -> i32 {
        done.required()?.set(Handle::new(Completion::new(argument, [callback, None])))
    }

    fn rbd_aio_is_complete(done: Done) -> i32 {
        Ok((done.get()?.state().stage != Stage::Pending).into())
    }

    fn rbd_aio_wait_for_complete(done: Done) -> i32 {
        done.get()?.wait(Stage::CalledBack);
        Ok(0)
    }

    fn rbd_aio_get_return_value(done: Done) -> isize {
        Ok(done.get()?.state().result as isize)
    }

    fn rbd_aio_get_arg(done: Done) -> Argument {
        Ok(done.get()?.argument)
    }

    fn rbd_aio_release(done: Done) {
        done.release()
    }

    fn rbd_set_image_notification(image: Rbd, descriptor: i32, kind: i32) -> i32 {
        let signal: Vec<u8> = match kind {
            EVENT_PIPE if descriptor >= 0 => b"i".into(),
            EVENT_EVENTFD if descriptor >= 0 => 1_u64.to_ne_bytes().into(),
            _ => return Err(libc::EINVAL.into()),
        };
        let image = image.get()?;
        let events = image.events.clone();
        let announce = move |done: &Arc<Completion>| {
            lock(&events).push_back(done.clone());
            // SAFETY: the bytes outlive the call.
            unsafe { libc::write(descriptor, signal.as_ptr().cast(), signal.len()) };
        };
        Ok(image.announce.set(Arc::new(announce)).map_or(-libc::EINVAL, |()| 0))
    }

    fn rbd_poll_io_events(image: Rbd, array: Ptr<Done>, room: i32) -> i32 {
        let (image, array) = (image.get()?, array.required()?);
        let mut events = lock(&image.events);
        let count = events.len().min(usize::try_from(room).map_err(|_| libc::EINVAL)?);
        events
            .drain(..count)
            .enumerate()
            .for_each(|(at, done)| array.add(at).offer(Handle::lend(&done)));
        Ok(count as i32)
    }
);
