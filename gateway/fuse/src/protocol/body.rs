//! What follows a request's header, read from the front. `None`: there is less than there should
//! be.

use bytes::{Buf as _, Bytes};

pub(super) struct Body(pub Bytes);

impl Body {
    /// Takes four bytes as a number in the machine's own order.
    pub fn u32(&mut self) -> Option<u32> {
        self.0.try_get_u32_ne().ok()
    }

    /// Takes eight bytes as a number in the machine's own order.
    pub fn u64(&mut self) -> Option<u64> {
        self.0.try_get_u64_ne().ok()
    }

    /// Passes over padding, or over fields that are of no use here.
    pub fn skip(&mut self, bytes: usize) -> Option<()> {
        (self.0.len() >= bytes).then(|| self.0.advance(bytes))
    }

    /// Everything up to the next zero, which is taken as well.
    pub fn text(&mut self) -> Option<Bytes> {
        let end = self.0.iter().position(|byte| *byte == 0)?;
        let text = self.0.split_to(end);
        self.0.advance(1);
        Some(text)
    }

    /// A name in a directory, or of an xattr. None is empty.
    pub fn name(&mut self) -> Option<Bytes> {
        self.text().filter(|name| !name.is_empty())
    }

    /// All that is left, which must be so long.
    pub fn rest(&mut self, length: u32) -> Option<Bytes> {
        (self.0.len() == length as usize).then(|| self.0.split_off(0))
    }
}
