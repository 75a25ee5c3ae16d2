//! The Kubernetes operator.
//!
//! Users write [`resources`], and an agent on each node sends a [`report`] of its disks. The
//! [`planner`] chooses the next steps, and [`render`] produces the Kubernetes objects. Both are pure
//! functions; [`run`] observes and acts for them.

pub mod planner;
pub mod render;
pub mod report;
pub mod resources;
pub mod run;
