//! The levels in the osdmap: what daemons use, and the least that clients must know.
//!
//! Release 0.1.0 hashes its own encoding of each epoch, so it cannot follow a map with a field that
//! it does not know. It keeps unknown bits of the flags and unknown pool options. The levels are
//! stored there, and its clients go on following the map.

use crate::{Flags, OsdMap, Pool};
use nacre_types::{EntityName, Feature, Level};

const LEVEL_SHIFT: u32 = 56;
const CLIENT_LEVEL_SHIFT: u32 = 48;
const POOL_OPTION: &str = "client_level";

impl Flags {
    fn level_at(self, shift: u32) -> Level {
        Level::new(self.0 >> shift & 0xff)
    }

    fn with_level_at(self, shift: u32, level: Level) -> Flags {
        Flags(self.0 & !(0xff << shift) | u64::from(level.stored()) << shift)
    }

    /// See [`OsdMap::level`].
    pub fn level(self) -> Level {
        self.level_at(LEVEL_SHIFT)
    }

    /// These flags with another [`level`](Self::level).
    #[must_use]
    pub fn with_level(self, level: Level) -> Flags {
        self.with_level_at(LEVEL_SHIFT, level)
    }

    /// These flags with another [client level](OsdMap::client_level).
    #[must_use]
    pub fn with_client_level(self, level: Level) -> Flags {
        self.with_level_at(CLIENT_LEVEL_SHIFT, level)
    }
}

impl OsdMap {
    /// The level that daemons write and speak.
    pub fn level(&self) -> Level {
        self.flags.level()
    }

    /// Whether the cluster's level allows the feature.
    pub fn has(&self, feature: Feature) -> bool {
        self.level().has(feature)
    }

    /// The least that any client must know.
    pub fn client_level(&self) -> Level {
        self.flags.level_at(CLIENT_LEVEL_SHIFT)
    }

    /// Why a peer that knows the level `known` may not take part; `None` if it may.
    pub fn refuses_level(&self, peer: &EntityName, known: Level) -> Option<String> {
        let is_client = matches!(peer, EntityName::Client(_));
        let required = if is_client { self.client_level() } else { self.level() };
        let is_below = known < required && !nacre_types::mutant!(LevelUnchecked);
        is_below.then(|| required.refusal(peer, known, "the cluster"))
    }
}

impl Pool {
    /// The least that a client of this pool must know.
    pub fn client_level(&self) -> Level {
        // A value that does not parse is from a later release.
        let number = |text: &String| text.parse().unwrap_or(u64::MAX);
        Level::new(self.options.get(POOL_OPTION).map_or(0, number))
    }

    /// Sets the [`client_level`](Self::client_level).
    pub fn set_client_level(&mut self, level: Level) {
        self.options.remove(POOL_OPTION);
        if level.has(Feature::Levels) {
            self.options.insert(POOL_OPTION.into(), level.to_string());
        }
    }

    /// Why a client that knows the level `known` may not use this pool; `None` if it may.
    pub fn refuses_level(&self, client: &EntityName, known: Level) -> Option<String> {
        let required = self.client_level();
        (known < required)
            .then(|| required.refusal(client, known, &format!("pool '{}'", self.name)))
    }
}
