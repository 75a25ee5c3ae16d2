//! A small HTTP/1 server for the dashboard and for metrics. It runs on one thread, so handlers need
//! not be `Send`. Connections, request sizes and waiting times are all bounded.

mod listener;
mod server;

pub use listener::accept;
pub use server::{Request, Response, response, serve, serve_connection, text};
