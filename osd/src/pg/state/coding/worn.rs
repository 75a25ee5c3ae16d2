//! The hashes of a coded PG whose stripes have most dead blocks, as far as recent writes have shown.

use std::collections::BTreeMap;

/// Later writes and surveys find those that did not fit.
const HASHES_MAX: usize = 256;

#[derive(Debug, Default)]
pub(crate) struct Worn {
    dead_blocks: BTreeMap<u32, usize>,
}

impl Worn {
    /// Notes the dead blocks of the hash's worst stripe.
    pub fn note(&mut self, hash: u32, dead_blocks: usize) {
        self.dead_blocks.insert(hash, dead_blocks);

        if self.dead_blocks.len() > HASHES_MAX
            && let Some((&least, _)) = self.dead_blocks.iter().min_by_key(|(_, dead)| **dead)
        {
            self.dead_blocks.remove(&least);
        }
    }

    pub fn take_worst(&mut self) -> Option<u32> {
        let (&hash, _) = self.dead_blocks.iter().max_by_key(|(_, dead)| **dead)?;
        self.dead_blocks.remove(&hash);
        Some(hash)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_worst_are_kept_and_go_first() {
        let mut worn = Worn::default();
        (0..300).for_each(|hash| worn.note(hash, hash as usize));
        worn.note(299, 1000);
        worn.note(100, 500);

        let order = Vec::from_iter(std::iter::from_fn(|| worn.take_worst()));
        assert_eq!((order.len(), &order[..3]), (HASHES_MAX, &[299, 100, 298][..]));
    }
}
