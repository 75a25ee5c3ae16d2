//! Mounts of a subdirectory. The kernel calls what is mounted [`ROOT`], so the server swaps that
//! number with the subdirectory's, in requests and in the replies to lookups.

use crate::protocol::{Operation, ROOT, Request};

/// Translates a node, in either direction.
pub(crate) fn swap(node: u64, root: u64) -> u64 {
    match node {
        ROOT => root,
        _ if node == root => ROOT,
        _ => node,
    }
}

/// Translates the nodes of a request that can be directories.
pub(crate) fn translate(mut request: Request, root: u64) -> Request {
    request.node = swap(request.node, root);
    match &mut request.operation {
        Operation::Rename { new_parent, .. } => *new_parent = swap(*new_parent, root),
        Operation::Forget(nodes) => {
            nodes.iter_mut().for_each(|(node, _)| *node = swap(*node, root))
        }
        _ => {}
    }
    request
}
