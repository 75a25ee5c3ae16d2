//! The simplest range there is: a list of versions for each key. Tests compare what rows do with
//! it, and the simulator judges histories by it.

mod model;

pub use model::{Entry, Expected, Model};
