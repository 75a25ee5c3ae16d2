//! Clusters of real processes that gain and lose hosts and disks.

pub mod clients;
mod disks;
mod hosts;
mod manual;
mod monitors;
