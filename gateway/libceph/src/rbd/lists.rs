//! Arrays of structures with strings, which the program later hands back to be freed.

use crate::pointers::{Ptr, Text};
use nacre_ceph::Result;

/// A structure for which all zeroes are a valid, empty value.
pub trait Entry: Copy {
    fn texts(self) -> Vec<Text>;
}

impl Entry for Text {
    fn texts(self) -> Vec<Text> {
        vec![self]
    }
}

/// Declares a C structure, and which of its fields are allocated strings.
macro_rules! entry {
    ($name:ident { $($field:ident: $kind:ty),* } frees $($text:ident)*) => {
        #[derive(Clone, Copy)]
        #[repr(C)]
        pub struct $name {
            $($field: $kind),*
        }

        impl super::lists::Entry for $name {
            fn texts(self) -> Vec<Text> {
                vec![$(self.$text),*]
            }
        }
    };
}
pub(super) use entry;

/// Call it first: programs also clean up an array after a call that failed.
pub fn clear<T: Entry>(array: Ptr<T>, count: impl TryInto<usize>) -> Result<()> {
    let count = count.try_into().map_err(|_| libc::EINVAL)?;
    let bytes = size_of_val(array.slice(count)?);
    if bytes == 0 { Ok(()) } else { array.cast::<u8>().zero(bytes) }
}

pub fn cleanup<T: Entry>(array: Ptr<T>, count: usize) -> Result<()> {
    array.slice(count)?.iter().flat_map(|entry| entry.texts()).for_each(Text::free);
    clear(array, count)
}

/// Refuses a program that was compiled with another layout of `T`.
pub fn sized<T>(array: Ptr<T>, size: usize) -> Result<Ptr<T>> {
    if size == size_of::<T>() { Ok(array) } else { Err(libc::ERANGE.into()) }
}
