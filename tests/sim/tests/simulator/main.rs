//! The simulator's tests. They are one program, so that the simulator is linked once.

mod ageing;
mod combined;
mod determinism;
mod disks;
mod erasure;
mod explain;
mod growth;
mod guards;
mod movement;
mod outages;
mod planted;
mod priority;
mod restores;
mod scenarios;
mod settings;
mod slow;
mod slow_disks;
mod split;
mod sweep;
mod upgrade;
