//! Instance numbers and seeds.

/// A number no other run has.
pub fn random_u64() -> u64 {
    uuid::Uuid::new_v4().as_u64_pair().0 ^ uuid::Uuid::new_v4().as_u64_pair().1.rotate_left(32)
}
