//! Exclusive use of what all test processes of a machine share, such as a fixed path or a port.

use crate::cluster::wait_for;
use anyhow::Context as _;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixListener};
use std::time::Duration;

/// Long enough for several other tests to finish on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(1800);

/// Lasts until it is dropped or its process ends. It is an abstract socket, which leaves no file
/// behind and works between users.
pub struct Claim {
    _socket: UnixListener,
}

impl Claim {
    /// Fails if another test has claimed `name`.
    pub fn try_new(name: &str) -> std::io::Result<Claim> {
        let address = SocketAddr::from_abstract_name(format!("nacre-tests/{name}"))?;
        Ok(Claim { _socket: UnixListener::bind_addr(&address)? })
    }

    /// Waits until no other test has claimed `name`.
    pub fn wait(name: &str) -> anyhow::Result<Claim> {
        let mut claim = None;
        wait_for(&format!("another test to release {name}"), TIMEOUT, || {
            claim = Some(Claim::try_new(name)?);
            Ok(true)
        })?;
        claim.context("the wait ended without a claim")
    }
}
