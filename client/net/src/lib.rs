//! Nacre's network layer: certificates, the QUIC messenger, and the driver of a client. It links
//! no daemon and no C++.

pub mod client;
pub mod clock;
pub mod direct;
pub mod host;
pub mod join;
pub mod messenger;
pub mod private;
pub mod reactor;
pub mod tls;
