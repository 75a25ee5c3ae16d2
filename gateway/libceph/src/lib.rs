//! Ceph's C interfaces `librados`, `librbd` and `libcephfs`, as one shared object.
//!
//! ```text
//!  program's thread     checks arguments, and hands a closure over
//!  connection's thread  runs Nacre's client, and never the program's code
//!  callback thread      runs the program's callbacks, which may call the library again
//! ```
//!
//! **Architecture Invariant:** every function is defined by `export!` or `absent!`, so no panic
//! reaches the program. Its pointers have the types of `pointers`, which refuse null.

#![allow(unsafe_code)]

#[macro_use]
mod boundary;

mod allocator;
mod cephfs;
mod completion;
mod connection;
#[cfg(test)]
mod manual;
mod pointers;
mod rados;
mod rbd;
