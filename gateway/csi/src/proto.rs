//! The messages of the Container Storage Interface 1.12 and of the kubelet's plugin registration.
//!
//! They are written by hand, with the numbers of the published protocol files, and hold what this
//! driver reads and says. Fields that are missing here are skipped when a message is decoded.
//! **Secrets are missing on purpose**: what was never decoded cannot reach a log or an error.
//! The module `encryption` reads passphrases apart from these types.

mod capability;
mod controller;
mod group;
mod identity;
mod node;
mod registration;

pub use capability::*;
pub use controller::*;
pub use group::*;
pub use identity::*;
pub use node::*;
pub use registration::*;

/// What the protocol calls `map<string, string>`.
pub type Map = std::collections::BTreeMap<String, String>;

#[cfg(test)]
mod tests;
