//! The dashboard: HTML rendered on the server, with one stylesheet and one script.
//!
//! It has no rights of its own. Pages are read with the viewer's credential, and an action runs the
//! `nacre` command that its form shows, with the same credential. Viewers share cached replies, so
//! their number does not change the load on the monitors. Data that is old or missing says so.

mod actions;
mod cache;
mod chart;
mod client;
mod format;
mod guard;
mod history;
mod layout;
mod openid;
mod pages;
mod query;
mod runner;
mod server;
mod sessions;
mod view;
mod widgets;

pub use runner::run_nacre;
pub use server::{Dashboard, Mode};
pub use sessions::Principal;
