//! What the kernel asks of a file system in this process.

use bytes::Bytes;
use nacre_fuse::protocol::{Malformed, Operation, Request, Write};

/// Bytes of a request's header; its length stands first, its kind after it.
const HEADER_BYTES: usize = 40;

/// A whole request. Its length is put right, as nothing can be learnt behind a wrong one.
pub fn request(input: &[u8]) {
    if input.len() < HEADER_BYTES {
        let decoded = Request::decode(Bytes::copy_from_slice(input));
        assert_eq!(decoded, Err(Malformed { unique: None }));
        return;
    }
    let mut message = input.to_vec();
    message[..4].copy_from_slice(&(input.len() as u32).to_ne_bytes());
    let Ok(request) = Request::decode(message.into()) else { return };
    let body = input.len() - HEADER_BYTES;
    assert!(request.operation.name_bytes() <= body);
    match request.operation {
        Operation::Write(Write { data, .. }) => assert!(data.len() < body),
        Operation::Forget(nodes) => assert!(nodes.len() * 8 <= body),
        Operation::SetXattr(xattr) => {
            assert!(!xattr.name.is_empty() && !xattr.name.contains(&0));
            assert!(xattr.name.len() + xattr.value.len() < body);
        }
        Operation::SetLock { lock, .. } => assert!(lock.start <= lock.end),
        _ => {}
    }
}

pub fn request_seeds() -> Vec<Vec<u8>> {
    let numbers = |count: usize| [1, 0, 0, 0].repeat(count);
    let with = |count, rest: &[u8]| [&numbers(count), rest].concat();
    let kinds: [(u32, Vec<u8>); 19] = [
        (1, b"name\0".to_vec()),
        (4, numbers(22)),
        (6, b"name\0target\0".to_vec()),
        (8, with(4, b"name\0")),
        (12, with(2, b"old\0new\0")),
        (16, [&[0; 16][..], &4_u32.to_ne_bytes(), &[0; 20], b"data"].concat()),
        (18, numbers(6)),
        (21, [&5_u32.to_ne_bytes()[..], &[0; 4], b"user.a\0value"].concat()),
        (21, [&5_u32.to_ne_bytes()[..], &[0; 12], b"user.a\0value"].concat()),
        (22, with(2, b"user.a\0")),
        (26, numbers(16)),
        (28, numbers(10)),
        (33, numbers(12)),
        (35, with(4, b"name\0")),
        (36, numbers(2)),
        (42, [&2_u32.to_ne_bytes()[..], &[0; 36]].concat()),
        (43, numbers(8)),
        (46, [&[0; 16][..], &4_u32.to_ne_bytes(), &[0; 4]].concat()),
        (53, numbers(14)),
    ];
    let message = |(kind, body): (u32, Vec<u8>)| {
        [&[0; 4][..], &kind.to_ne_bytes(), &numbers(8), &body].concat()
    };
    kinds.into_iter().map(message).collect()
}
