//! Lays out the blocks of a rewrite, packed where that saves space.

use crate::apply::{onode, shard_count};
use crate::index::onode::Onode;
use crate::index::shard::SHARD_BLOCKS;
use crate::packed::{Algorithm, UNIT_BLOCKS_MAX, Unit, pack};
use crate::store::Store;
use crate::write::locate;
use crate::{Kv, StoreError};
use nacre_types::checksum::BLOCK;
use nacre_types::{ObjectId, reached};
use std::collections::BTreeSet;
use std::ops::Range;

/// Whether these blocks are worth a try: over a quarter are plain, or over a quarter of what their
/// units hold has been overwritten.
pub(super) fn may_shrink(addresses: &[u64]) -> bool {
    let mapped = addresses.iter().filter(|&&address| address != 0);
    let units: Vec<Unit> = mapped.clone().filter_map(|&it| Unit::of(it).map(|it| it.0)).collect();
    let (all, packed) = (mapped.count() as u64, units.len() as u64);
    let held: u64 = BTreeSet::from_iter(units).iter().map(|unit| unit.plain).sum();
    all > 1 && 4 * (all - packed) > all || 4 * packed < 3 * held
}

/// One run of disk blocks.
pub(super) struct Layout {
    pub bytes: Vec<u8>,
    /// The plain and the stored blocks of each part. It is a unit if they differ.
    parts: Vec<(u64, u64)>,
}

impl Layout {
    pub fn of<'b>(algorithm: Option<Algorithm>, blocks: impl Iterator<Item = &'b [u8]>) -> Layout {
        let mut layout = Layout { bytes: Vec::new(), parts: Vec::new() };
        for part in blocks.collect::<Vec<_>>().chunks(UNIT_BLOCKS_MAX) {
            let plain = part.concat();
            let packed = algorithm.and_then(|algorithm| pack(algorithm, &plain));
            let stored = packed.inspect(|_| reached("rewrite: a unit is packed")).unwrap_or(plain);
            layout.parts.push((part.len() as u64, (stored.len() / BLOCK) as u64));
            layout.bytes.extend_from_slice(&stored);
        }
        layout
    }

    pub fn blocks(&self) -> u64 {
        (self.bytes.len() / BLOCK) as u64
    }

    /// The address of each plain block, if the run begins at that disk block.
    pub fn addresses(&self, mut first: u64) -> Vec<u64> {
        let mut addresses = Vec::new();
        for &(plain, stored) in &self.parts {
            let unit = Unit { first, stored, plain };
            let address =
                |at: u64| if stored < plain { unit.address(at as usize) } else { first + at };
            addresses.extend((0..plain).map(address));
            first += stored;
        }
        addresses
    }
}

impl<K: Kv> Store<K> {
    /// The packed ones of these logical blocks, less the disk blocks of their units.
    pub(crate) fn saved_in(&self, id: &ObjectId, blocks: Range<u64>) -> Result<u64, StoreError> {
        let onode = self.with_onode(id, Onode::default(), Onode::clone)?;
        let end = shard_count(onode.size.min(blocks.end * BLOCK as u64));

        let mut units = Vec::new();
        for index in locate(blocks.start).0..end {
            let addresses =
                self.shard_copy(id, &onode, index)?.into_iter().flat_map(|it| it.blocks);
            let numbered = (u64::from(index) * SHARD_BLOCKS as u64..).zip(addresses);
            let inside = numbered.filter(|(block, _)| blocks.contains(block));
            units.extend(inside.filter_map(|(_, address)| Some(Unit::of(address)?.0)));
        }

        let packed = units.len() as u64;
        Ok(packed.saturating_sub(BTreeSet::from_iter(units).iter().map(|unit| unit.stored).sum()))
    }

    /// Notes in an onode that all its windows have been tried, so that what does not compress is not
    /// read again and again. Nobody waits for that to be durable.
    pub(crate) fn mark_tried(
        &mut self,
        head: &ObjectId,
        algorithm: Algorithm,
    ) -> Result<(), StoreError> {
        let is_marked =
            self.with_onode(head, true, |it| it.compression == algorithm as u32 || it.blocks < 2)?;
        if !self.end_attempt(head)
            || is_marked
            || self.failed
            || self.allowed(Some(algorithm)).is_none()
        {
            return Ok(());
        }
        if self.overlay.top().record_bytes() > self.record_bytes_max() {
            self.overlay.push_layer();
        }
        let mut object = self.load(head)?;
        onode(&mut object).compression = algorithm as u32;
        self.close(head, object);
        self.trim_caches();
        self.overlay.top().transactions += 1;
        self.maintain();
        Ok(())
    }
}
