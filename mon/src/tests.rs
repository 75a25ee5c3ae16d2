//! Tests of the whole machine, alone and in groups.

mod answers;
mod chaos;
mod codes;
mod crush;
mod doors;
mod fences;
mod file_health;
mod garbage;
mod harness;
mod levels;
mod members;
mod osd_perf;
mod osds;
mod quorum;
mod recovery;
mod risks;
mod s3;
mod schedules;
mod servers;
mod shared_disks;
mod subvolumes;
mod support;
mod words;
