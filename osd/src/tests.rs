//! Whole clusters of OSD machines in one thread: kills, restarts, cuts, loss, from a seed, with
//! checkers.

mod background;
mod client;
mod doors;
mod erasure;
mod extensions;
mod faults;
mod lost_copies;
mod mem_store;
mod mon;
mod moves;
mod peering;
mod qos;
mod removal;
mod replica_reads;
mod requests;
mod rows;
mod service;
mod settings;
mod space;
mod splits;
mod world;
