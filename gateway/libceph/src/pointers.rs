//! The program's pointers.
//!
//! Only a C caller can supply one, and it promises that the pointer is null or valid, for the length
//! that it passes with it, until the call completes. The methods rely on that promise, so they must
//! be given exactly that length.

use crate::boundary::Returned;
use bytes::Bytes;
use nacre_ceph::{Error, Result};
use std::ffi::CStr;
use std::sync::Arc;

/// A pointer to one or more `T`.
#[repr(transparent)]
pub struct Ptr<T>(*mut T);

/// A string that ends in a zero byte.
pub type Text = Ptr<u8>;
/// Bytes whose length is passed beside them.
pub type Buffer = Ptr<u8>;
/// What the program wants passed back to its callback.
pub type Argument = Ptr<()>;

// SAFETY: the caller's promise holds for every thread.
unsafe impl<T> Send for Ptr<T> {}
// SAFETY: as above.
unsafe impl<T> Sync for Ptr<T> {}
impl<T> Copy for Ptr<T> {}

impl<T> Clone for Ptr<T> {
    fn clone(&self) -> Ptr<T> {
        *self
    }
}

impl<T> Returned for Ptr<T> {
    fn failure(_: i32) -> Ptr<T> {
        Ptr::NULL
    }
}

impl<T> Ptr<T> {
    pub const NULL: Ptr<T> = Ptr(std::ptr::null_mut());

    /// Shows our memory to the program, which must not use it after we have dropped it.
    pub fn lend(items: &[T]) -> Ptr<T> {
        Ptr(items.as_ptr().cast_mut())
    }

    pub fn is_null(self) -> bool {
        self.0.is_null()
    }

    /// Call it before a change whose result will be stored here.
    pub fn required(self) -> Result<Ptr<T>> {
        if self.is_null() { Err(Error::invalid("a required pointer is null")) } else { Ok(self) }
    }

    pub fn cast<U>(self) -> Ptr<U> {
        Ptr(self.0.cast())
    }

    pub fn add(self, count: usize) -> Ptr<T> {
        if self.is_null() { self } else { Ptr(self.0.wrapping_add(count)) }
    }

    pub fn get(self) -> Result<T>
    where
        T: Copy,
    {
        // SAFETY: it is not null, and so is valid.
        Ok(unsafe { self.required()?.0.read_unaligned() })
    }

    /// Stores a value. Returns 0, which most functions return next.
    pub fn set(self, value: T) -> Result<i32> {
        // SAFETY: it is not null, and so is valid.
        unsafe { self.required()?.0.write_unaligned(value) };
        Ok(0)
    }

    /// Stores a value, unless the program has passed null because it does not want it.
    pub fn offer(self, value: T) {
        let _ = self.set(value);
    }

    pub fn slice<'a>(self, count: usize) -> Result<&'a [T]> {
        if count == 0 {
            return Ok(&[]);
        } else if count.saturating_mul(size_of::<T>()) > i32::MAX as usize {
            return Err(Error::new(libc::E2BIG, "a buffer must be smaller than 2 GiB"));
        }
        // SAFETY: it is not null, and so is valid for `count` items.
        Ok(unsafe { std::slice::from_raw_parts(self.required()?.0, count) })
    }

    /// Fills an array, or fails with `ERANGE` before it takes any item. `room` has the array's
    /// length, and receives the number of items, which is also returned.
    pub fn fill<N>(self, room: Ptr<N>, items: impl ExactSizeIterator<Item = T>) -> Result<i32>
    where
        N: Copy + PartialOrd + TryFrom<usize>,
    {
        let (had, count) = (room.get()?, items.len());
        let needed = N::try_from(count).map_err(|_| libc::EOVERFLOW)?;
        room.set(needed)?;
        if had < needed {
            return Err(libc::ERANGE.into());
        }
        items.enumerate().try_for_each(|(at, item)| self.add(at).set(item).map(drop))?;
        Ok(count as i32)
    }

    /// Frees what [`Ptr::allocate`] has returned.
    pub fn free(self) {
        // SAFETY: the program hands back null, or a pointer that we got from `calloc`.
        unsafe { libc::free(self.0.cast()) }
    }

    /// A copy, followed by one zeroed item, which the program may pass to `free`.
    pub fn allocate(items: &[T]) -> Ptr<T>
    where
        T: Copy,
    {
        // SAFETY: `calloc` has no precondition.
        let copy = Ptr(unsafe { libc::calloc(items.len() + 1, size_of::<T>()) }.cast());
        let _ = copy.put(items.len(), items);
        copy
    }

    /// Copies items to an array of `room`, or fails with `ERANGE`. Returns their number.
    pub fn put(self, room: usize, items: &[T]) -> Result<i32>
    where
        T: Copy,
    {
        if items.len() > room {
            return Err(libc::ERANGE.into());
        } else if !items.is_empty() {
            // SAFETY: it is not null, and so is valid for `room` items.
            unsafe { self.required()?.0.copy_from_nonoverlapping(items.as_ptr(), items.len()) };
        }
        Ok(items.len() as i32)
    }
}

impl Ptr<u8> {
    /// See [`Ptr::allocate`].
    pub fn new(text: &str) -> Text {
        Ptr::allocate(text.as_bytes())
    }

    /// The bytes before the first zero byte.
    pub fn raw<'a>(self) -> Result<&'a [u8]> {
        // SAFETY: it is not null, and so is a string.
        Ok(unsafe { CStr::from_ptr(self.required()?.0.cast()) }.to_bytes())
    }

    pub fn text(self) -> Result<String> {
        String::from_utf8(self.raw()?.into()).map_err(|_| Error::invalid("a name is not UTF-8"))
    }

    /// `None` for null, and for an empty string.
    pub fn optional(self) -> Result<Option<String>> {
        if self.is_null() { Ok(None) } else { Ok(Some(self.text()?).filter(|it| !it.is_empty())) }
    }

    pub fn bytes(self, length: usize) -> Result<Bytes> {
        self.slice(length).map(Bytes::copy_from_slice)
    }

    pub fn zero(self, length: usize) -> Result<()> {
        // SAFETY: it is not null, and so is valid for `length` bytes.
        unsafe { self.required()?.0.write_bytes(0, length) };
        Ok(())
    }

    /// Like [`Ptr::put`], with a zero byte at the end, which is not counted in the result.
    pub fn put_text(self, room: usize, text: &str) -> Result<i32> {
        Ok(self.put(room, &[text.as_bytes(), &[0]].concat())? - 1)
    }

    /// Like [`Ptr::fill`], with strings that each end in a zero byte. It counts bytes.
    pub fn fill_texts<S: AsRef<str>>(
        self,
        room: Ptr<usize>,
        texts: impl IntoIterator<Item = S>,
    ) -> Result<i32> {
        let mut bytes = Vec::new();
        texts.into_iter().for_each(|text| bytes.extend(text.as_ref().bytes().chain([0])));
        self.fill(room, bytes.into_iter())
    }
}

/// `struct iovec`.
#[derive(Clone, Copy)]
#[repr(C)]
pub struct IoVec {
    pub base: Buffer,
    pub length: usize,
}

/// One counted reference to a `T` of ours, which the program holds.
#[repr(transparent)]
pub struct Handle<T>(Ptr<T>);

impl<T> Copy for Handle<T> {}

impl<T> Clone for Handle<T> {
    fn clone(&self) -> Handle<T> {
        *self
    }
}

impl<T> Returned for Handle<T> {
    fn failure(_: i32) -> Handle<T> {
        Handle(Ptr::NULL)
    }
}

impl<T: Send + Sync> Handle<T> {
    pub fn new(value: T) -> Handle<T> {
        Handle::from_arc(Arc::new(value))
    }

    pub fn from_arc(value: Arc<T>) -> Handle<T> {
        Handle(Ptr(Arc::into_raw(value).cast_mut()))
    }

    /// The handle that the program already has, without another reference.
    pub fn lend(value: &Arc<T>) -> Handle<T> {
        Handle(Ptr(Arc::as_ptr(value).cast_mut()))
    }

    pub fn get(self) -> Result<Arc<T>> {
        // SAFETY: it came from `Arc::into_raw`, and the program has not released it.
        unsafe { Arc::increment_strong_count(self.0.required()?.0) };
        self.take()
    }

    /// Takes the program's reference back.
    pub fn take(self) -> Result<Arc<T>> {
        // SAFETY: it came from `Arc::into_raw`, and the program releases it once.
        Ok(unsafe { Arc::from_raw(self.0.required()?.0) })
    }

    /// Like `free`, this accepts null.
    pub fn release(self) -> Result<()> {
        drop(self.take());
        Ok(())
    }
}
