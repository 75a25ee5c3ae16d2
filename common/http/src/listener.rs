//! Accepts TCP connections, and shares a fixed number of them among client addresses.

use nacre_types::Shares;
use std::cell::RefCell;
use std::net::IpAddr;
use std::rc::Rc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};

/// One address gets at most half of them. Further connections are closed at once.
const CONNECTIONS_MAX: u64 = 256;
/// After a failed `accept`, which usually means that file descriptors have run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Releases a connection's share, also if its task panics.
struct Slot(Rc<RefCell<Shares<IpAddr>>>, IpAddr);

impl Drop for Slot {
    fn drop(&mut self) {
        self.0.borrow_mut().give_back(&self.1, 1);
    }
}

/// Runs `serve` in a local task for each connection. Never returns.
pub async fn accept<F>(listener: TcpListener, serve: impl Fn(TcpStream, IpAddr) -> F)
where
    F: Future<Output = ()> + 'static,
{
    let shares = Rc::new(RefCell::new(Shares::new(CONNECTIONS_MAX)));
    loop {
        let Ok((stream, peer)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        if stream.set_nodelay(true).is_ok() && shares.borrow_mut().take(&peer.ip(), 1) {
            let (slot, served) = (Slot(shares.clone(), peer.ip()), serve(stream, peer.ip()));
            tokio::task::spawn_local(async move {
                served.await;
                drop(slot);
            });
        }
    }
}
