//! The C functions. They translate arguments and results, and leave the decisions to `Call`.

mod attributes;
mod directories;
mod files;
mod layouts;
mod mounts;
mod names;
mod xattrs;
