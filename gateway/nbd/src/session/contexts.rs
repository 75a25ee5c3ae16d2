//! Metadata contexts: what a block status request reports on.

use std::rc::Rc;

use crate::protocol::option::MetaContextRequest;
use crate::protocol::{BASE_ALLOCATION, BASE_ALLOCATION_ID};
use nacre_gateway::{Export, ExportFuture, Extent, Failure};

const BITMAP: &str = "qemu:dirty-bitmap:";
/// Most contexts of one connection. Each adds to every reply.
pub(crate) const SELECTED_MAX: usize = 8;

/// Extents by the ID of their context.
pub(crate) type Status = Vec<(u32, Vec<Extent>)>;

pub(crate) struct MetaContext {
    pub(crate) id: u32,
    pub(crate) name: String,
}

/// The export's contexts that the queries name. Only a list has wildcards.
pub(crate) fn matching(
    export: &dyn Export,
    request: &MetaContextRequest,
    is_list: bool,
) -> Vec<MetaContext> {
    let is_named = |context: &MetaContext| {
        let name = context.name.as_bytes();
        let is_wildcard = |query: &[u8]| query.ends_with(b":") && name.starts_with(query);
        is_list && request.queries.is_empty()
            || request.queries.iter().any(|query| query == name || is_list && is_wildcard(query))
    };
    let bitmaps = export.bitmaps().into_iter().map(|name| format!("{BITMAP}{name}"));
    let names = std::iter::once(BASE_ALLOCATION.to_owned()).chain(bitmaps);
    let all = names.zip(BASE_ALLOCATION_ID..).map(|(name, id)| MetaContext { id, name });
    all.filter(is_named).collect()
}

pub(crate) fn status(
    export: &Rc<dyn Export>,
    contexts: &[MetaContext],
    offset: u64,
    length: u64,
) -> ExportFuture<'static, Result<Status, Failure>> {
    let start = |context: &MetaContext| match context.name.strip_prefix(BITMAP) {
        Some(bitmap) => (context.id, Rc::clone(export).changes(bitmap.into(), offset, length)),
        None => (context.id, Rc::clone(export).block_status(offset, length)),
    };
    let parts: Vec<_> = contexts.iter().map(start).collect();
    Box::pin(async move {
        let mut status = Status::new();
        for (id, extents) in parts {
            status.push((id, extents.await?));
        }
        Ok(status)
    })
}
