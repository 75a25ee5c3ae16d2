//! A key of the index that is quick to compare.

use std::borrow::Borrow;

/// A PG's log entries differ only in the last of their 26 bytes.
const HEAD_WORDS: usize = 4;

/// It sorts as its bytes do. Every write inserts three keys into a tree of many thousands, and with
/// the head in the tree's nodes, a comparison seldom has to follow a pointer.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Key {
    /// The first bytes, padded with zeroes.
    head: [u64; HEAD_WORDS],
    bytes: Vec<u8>,
}

impl Key {
    pub fn new(bytes: Vec<u8>) -> Key {
        let mut head: [[u8; 8]; HEAD_WORDS] = Default::default();
        let length: usize = bytes.len().min(size_of_val(&head));
        head.as_flattened_mut()[..length].copy_from_slice(&bytes[..length]);
        Key { head: head.map(u64::from_be_bytes), bytes }
    }

    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }
}

impl Borrow<[u8]> for Key {
    fn borrow(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::Key;
    use nacre_types::Rng;

    #[test]
    fn keys_sort_as_their_bytes_do() {
        let mut rng = Rng::new(1);
        // Mostly zeroes, so that keys have long common parts and look like their own padding.
        let mut bytes = || {
            let byte = |rng: &mut Rng| if rng.chance(1, 20) { rng.below(256) as u8 } else { 0 };
            Vec::from_iter((0..rng.below(45)).map(|_| byte(&mut rng)))
        };
        for _ in 0..20_000 {
            let (a, b) = (bytes(), bytes());
            assert_eq!(Key::new(a.clone()).cmp(&Key::new(b.clone())), a.cmp(&b), "{a:?} {b:?}");
        }
    }
}
