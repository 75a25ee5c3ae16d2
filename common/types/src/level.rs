//! Levels: which stored formats and messages a release knows, and which a cluster uses.

mod feature;

pub use feature::Feature;

use crate::EntityName;
use std::fmt;

/// A generation of formats and protocols. A process knows all levels up to [`Level::NEWEST`], and
/// writes only what its cluster's level allows.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Level(u8);

const VERSION_SUFFIX: &str = "+level.";

impl Level {
    /// Release 0.1.0, which knows nothing of levels.
    pub const FIRST: Level = Level(1);
    /// The highest level that this build knows.
    pub const NEWEST: Level = Level(4);

    /// Reads a number that was stored or sent. An absent one, which is 0, means the first level.
    pub fn new(number: u64) -> Level {
        Level(number.clamp(1, u8::MAX.into()) as u8)
    }

    /// Whether this level allows the feature, or a process that knows this level supports it.
    pub fn has(self, feature: Feature) -> bool {
        self >= feature.level()
    }

    /// The number that people see.
    pub fn get(self) -> u32 {
        self.0.into()
    }

    /// The number to store or send: 0 for the first level, which has no byte for it.
    pub fn stored(self) -> u32 {
        if self == Level::FIRST { 0 } else { self.get() }
    }

    /// Appends the level to a package version, as in `0.2.0+level.2`.
    pub fn tag_version(self, version: &str) -> String {
        format!("{version}{VERSION_SUFFIX}{self}")
    }

    /// Undoes [`tag_version`](Self::tag_version). A version without a tag is of the first level.
    pub fn split_version(tagged: &str) -> (&str, Level) {
        let (version, number) = tagged.split_once(VERSION_SUFFIX).unwrap_or((tagged, ""));
        (version, Level::new(number.parse().unwrap_or(0)))
    }

    /// What to install to get this level.
    pub fn release(self) -> String {
        match self.0 {
            1 => "Nacre 0.1.0 or later".into(),
            2 => "Nacre 0.2.0 or later".into(),
            3 => "Nacre 0.3.0 or later".into(),
            4 => "Nacre 0.4.0 or later".into(),
            level => format!("a release of Nacre that knows level {level}"),
        }
    }

    /// Tells `who`, which knows only the level `known`, that `place` requires this one.
    pub fn refusal(self, who: &EntityName, known: Level, place: &str) -> String {
        let release = self.release();
        format!(
            "{place} requires level {self}, and {who} knows level {known}: upgrade it to {release}"
        )
    }
}

impl Default for Level {
    fn default() -> Level {
        Level::FIRST
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_level_is_what_says_nothing() {
        assert_eq!((Level::new(0), Level::FIRST.stored()), (Level::FIRST, 0));
        assert_eq!(Level::split_version("0.1.0"), ("0.1.0", Level::FIRST));
        let tagged = Level::new(7).tag_version("0.9.1");
        assert_eq!(Level::split_version(&tagged), ("0.9.1", Level::new(7)));
    }

    #[test]
    fn the_newest_level_names_its_release() {
        assert!(Level::NEWEST.release().starts_with("Nacre "));
    }
}
