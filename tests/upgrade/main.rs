//! Upgrades from the commits in `tests/releases`, with the binaries that `tests/upgrade/run` builds.

mod clients;
mod files;
mod full;
mod images;
mod load;
mod mixed;
mod rolling;
mod schema;
mod split;
mod stored;
mod surface;
