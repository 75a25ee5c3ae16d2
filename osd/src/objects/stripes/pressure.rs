//! How urgently a coded PG has to free the space of dead blocks.

use nacre_erasure::Stripe;
use nacre_maps::Ratios;

/// The share of dead blocks, in permille, at which a full OSD has a stripe rewritten.
const DEAD_PERMILLE_MIN: usize = 20;
/// Without pressure, a batch of overwrites has this multiple of the smallest stripe.
const BATCH_STRIPES_MAX: u64 = 4;

/// It follows from the fullest of the PG's members and targets.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Pressure {
    /// From 0 at the nearfull ratio to 1000 at the full ratio.
    pub permille: u32,
    /// The OSD is above the backfillfull ratio, so whatever frees space goes first and at once.
    pub is_tight: bool,
}

impl Pressure {
    pub const MAX: Pressure = Pressure { permille: 1000, is_tight: true };

    pub fn at(used_permille: u32, ratios: Ratios) -> Pressure {
        if used_permille >= ratios.full_permille {
            return Pressure::MAX;
        }
        let span = ratios.full_permille.saturating_sub(ratios.nearfull_permille).max(1);
        let share = used_permille.saturating_sub(ratios.nearfull_permille) * 1000 / span;

        // A stripe with half as many dead blocks costs twice the work for each freed byte. So the
        // pressure rises slowly at first, and writers keep their speed while there is room.
        let permille = share.pow(2) / 1000;
        Pressure { permille, is_tight: used_permille >= ratios.backfillfull_permille }
    }

    /// How much clients write to a hash before its job goes early. Each job has a fixed cost, and leaves
    /// a stripe that later jobs have to rewrite, so only a full OSD is worth a job for every block.
    pub fn batch_bytes(self, min_bytes: u64) -> u64 {
        BATCH_STRIPES_MAX * min_bytes * u64::from(1000 - self.permille) / 1000
    }

    /// Whether so many blocks are dead that the stripe is rewritten. The share differs between
    /// stripes, or evenly spread overwrites would make all of them due at once.
    pub fn is_worn(self, stripe: &Stripe) -> bool {
        let relaxed = 80 + 10 * (stripe.shards[0].id % 13) as usize;
        let dead = relaxed - (relaxed - DEAD_PERMILLE_MIN) * self.permille as usize / 1000;
        stripe.used.len() * 1000 <= stripe.blocks.len() * (1000 - dead)
    }
}
