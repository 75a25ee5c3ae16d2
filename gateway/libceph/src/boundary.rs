//! Defines exported functions, and turns their errors and panics into return values.

use nacre_ceph::{Error, Result, warn_once};
use std::panic::{AssertUnwindSafe, catch_unwind};

/// A type that a C function returns.
pub trait Returned {
    fn failure(errno: i32) -> Self;
}

macro_rules! returned {
    ($errno:pat => $value:expr; $($kind:ty)*) => {$(
        impl Returned for $kind {
            fn failure($errno: i32) -> $kind {
                $value
            }
        }
    )*};
}

returned!(errno => -errno as _; i32 i64 isize);
returned!(_ => 0; u32 u64);
returned!(_ => (); ());

/// Says why a call failed, if the number alone would leave an operator guessing.
pub fn explain(function: &str, error: &Error) {
    use libc::{EACCES, EAGAIN, EINVAL, EIO, ENOTSUP, EPERM, EROFS, ESHUTDOWN, ETIMEDOUT};
    let is_obscure = matches!(
        error.errno,
        EACCES | EAGAIN | EINVAL | EIO | ENOTSUP | EPERM | EROFS | ESHUTDOWN | ETIMEDOUT
    );
    if is_obscure && !error.message.is_empty() {
        warn_once(&format!("{function}: {error}"));
    }
}

pub fn guard<T: Returned>(function: &str, body: &mut dyn FnMut() -> Result<T>) -> T {
    let result = catch_unwind(AssertUnwindSafe(body)).unwrap_or_else(|_| Err(libc::EIO.into()));
    result.unwrap_or_else(|error| {
        explain(function, &error);
        T::failure(error.errno)
    })
}

/// Exports functions. Each body returns a `Result` of the declared type.
macro_rules! export {
    ($(fn $name:ident($($argument:ident: $kind:ty),* $(,)?) $(-> $result:ty)? $body:block)*) => {$(
        #[unsafe(no_mangle)]
        pub(crate) extern "C" fn $name($($argument: $kind),*) $(-> $result)? {
            $crate::boundary::guard(stringify!($name), &mut || $body)
        }
    )*};
}

/// Exports functions that return `-ENOTSUP`, by the feature that they belong to. A function that
/// returns a pointer or an unsigned number, or whose failure must show later, cannot be among them.
macro_rules! absent {
    ($($feature:literal: $($name:ident)*;)*) => {
        $(export!($(fn $name() -> isize {
            Err(nacre_ceph::Error::unsupported(concat!("not supported: ", $feature)))
        })*);)*

        /// The manual's page is generated from this.
        #[cfg(test)]
        pub const ABSENT: &[(&str, &[&str])] = &[$(($feature, &[$(stringify!($name)),*])),*];
    };
}
