//! A second copy: backup, mirroring, and moving in and out.

mod backup;
mod buckets;
mod images;
mod jobs;
mod mirror;
