//! What the kernel asks.

use super::body::Body;
use super::operation::Operation;
use bytes::{Buf as _, Bytes};

/// Bytes of the header of every request.
const HEADER_BYTES: usize = 40;
/// Of a request's number: it is sent again, for a server that has taken over.
pub(crate) const RESENT: u64 = 1 << 63;

/// One request, with the number that its answer must carry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Request {
    pub unique: u64,
    pub node: u64,
    pub caller: Caller,
    pub operation: Operation,
}

/// On whose behalf a request comes, as the kernel says.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Caller {
    /// `u32::MAX` for what makes no inode, if [`idmapped`](crate::Features::idmapped) mounts are
    /// allowed: the kernel has judged by itself then.
    pub uid: u32,
    pub gid: u32,
    /// The thread. 0 if it lives in a PID namespace that cannot be seen from here, or if the
    /// request is nobody's, as when pages are written back.
    pub pid: u32,
    /// Names the request as long as the mount lives, across servers that take it over from each
    /// other.
    pub request: u64,
    /// A former server was given the request as well. It may have taken effect.
    pub resent: bool,
}

/// A request that is not what its header says. The kernel sends none; whatever did is no kernel.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Malformed {
    /// Of the request, where that much could be read.
    pub unique: Option<u64>,
}

impl Request {
    /// Whether a message is a READ for a program's own buffer, and not for the page cache. Only
    /// those name a lock owner.
    pub fn is_direct_read(message: &[u8]) -> bool {
        const READ: u32 = 15;
        const LOCK_OWNER: u32 = 1 << 1;
        let word = |at: usize| Some(u32::from_ne_bytes(*message.get(at..)?.first_chunk()?));
        word(4) == Some(READ) && word(HEADER_BYTES + 20).is_some_and(|how| how & LOCK_OWNER != 0)
    }

    /// Takes a request apart. Data of a write stays where it is.
    pub fn decode(mut message: Bytes) -> Result<Request, Malformed> {
        if message.len() < HEADER_BYTES {
            return Err(Malformed { unique: None });
        }
        let length = message.get_u32_ne() as usize;
        let code = message.get_u32_ne();
        let unique = message.get_u64_ne();
        let node = message.get_u64_ne();
        let caller = Caller {
            uid: message.get_u32_ne(),
            gid: message.get_u32_ne(),
            pid: message.get_u32_ne(),
            request: unique & !RESENT,
            resent: unique & RESENT != 0,
        };
        // The length of extensions, none of which is asked for.
        message.advance(4);
        let malformed = Malformed { unique: Some(unique) };
        if length != HEADER_BYTES + message.len() {
            return Err(malformed);
        }
        let operation = Operation::decode(code, node, &mut Body(message)).ok_or(malformed)?;
        Ok(Request { unique, node, caller, operation })
    }
}
