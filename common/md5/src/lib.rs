//! MD5 (RFC 1321) for ETags. One stream cannot be vectorized, so [`update_all`] hashes several at
//! once, one in each SIMD lane.

mod lanes;
mod single;
mod stream;

pub use lanes::LANES;
pub use stream::{Md5, update_all};
