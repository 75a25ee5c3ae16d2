//! Block images, through the command line, NBD and the kernel.

mod clients;
mod dead_owners;
mod devices;
mod fencing;
mod local_reads;
mod namespaces;
mod owners;
mod tls;
mod trash;
mod volumes;
