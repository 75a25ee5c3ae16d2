//! Hashes that place or compare things. None of them keeps a secret.

/// FNV-1a, 64 bits: compares map encodings and traces.
#[inline]
pub fn fnv1a64(bytes: &[u8]) -> u64 {
    fnv1a64_joined(&[bytes])
}

/// [`fnv1a64`] of several parts, one behind the other.
#[inline]
pub(crate) fn fnv1a64_joined(parts: &[&[u8]]) -> u64 {
    let add = |hash: u64, &byte: &u8| (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3);
    parts.iter().fold(0xcbf2_9ce4_8422_2325, |hash, part| part.iter().fold(hash, add))
}

/// Ends the tag of an object's name, where it has one: see [`ObjectId`](crate::ObjectId).
pub const TAG_END: char = '\x1e';

/// The tag and the series of a name that has one `TAG_END` between two parts that are not empty.
pub(crate) fn split_tag(name: &str) -> Option<(&str, &str)> {
    let end: usize = find_tag_end(name)?;
    let (tag, series) = (&name[..end], &name[end + 1..]);
    (!tag.is_empty() && !series.is_empty() && find_tag_end(series).is_none())
        .then_some((tag, series))
}

#[inline]
pub(crate) fn find_tag_end(name: &str) -> Option<usize> {
    find_byte(TAG_END as u8, name)
}

/// Each request searches its name many times. For a short name, preparing a vector search takes
/// longer than comparing eight bytes at a time.
#[inline(always)]
pub(crate) fn find_byte(byte: u8, text: &str) -> Option<usize> {
    const ONES: u64 = u64::from_le_bytes([1; 8]);
    let (words, tail) = text.as_bytes().as_chunks::<8>();
    if words.len() > 8 {
        return memchr::memchr(byte, text.as_bytes());
    }
    let mut at: usize = 0;
    for word in words {
        let word: u64 = u64::from_le_bytes(*word) ^ ONES.wrapping_mul(byte.into());
        // The lowest bit that is set marks the first byte that is zero.
        let zeroes: u64 = word.wrapping_sub(ONES) & !word & ONES << 7;
        if zeroes != 0 {
            return Some(at | (zeroes.trailing_zeros() / 8) as usize);
        }
        at = at.wrapping_add(8);
    }
    tail.iter().position(|&other| other == byte).map(|found| at | found)
}

/// An object's place in its pool's hash space: Robert Jenkins' 1996 string hash (the one Ceph's
/// clients use), over the name, or over `namespace \x1f name` where there is a namespace.
///
/// Of a tagged name it is the hash of the tag alone, whatever the namespace.
pub fn object_hash(namespace: &str, name: &str) -> u32 {
    if let Some((tag, _)) = split_tag(name) {
        return rjenkins_bytes(tag.as_bytes());
    }
    if namespace.is_empty() {
        return rjenkins_bytes(name.as_bytes());
    }
    let mut key = Vec::with_capacity(namespace.len() + 1 + name.len());
    key.extend_from_slice(namespace.as_bytes());
    key.push(0x1f);
    key.extend_from_slice(name.as_bytes());
    rjenkins_bytes(&key)
}

/// Maps `hash` to `0..count` so that growing `count` splits slices and moves nothing between the
/// others. `mask` is the next power of two above `count`, minus one.
#[inline]
pub fn stable_mod(hash: u32, count: u32, mask: u32) -> u32 {
    debug_assert!(count > 0 && mask.wrapping_add(1).is_power_of_two() && count - 1 <= mask);
    if hash & mask < count { hash & mask } else { hash & (mask >> 1) }
}

fn mix(mut a: u32, mut b: u32, mut c: u32) -> (u32, u32, u32) {
    a = a.wrapping_sub(b).wrapping_sub(c) ^ (c >> 13);
    b = b.wrapping_sub(c).wrapping_sub(a) ^ (a << 8);
    c = c.wrapping_sub(a).wrapping_sub(b) ^ (b >> 13);
    a = a.wrapping_sub(b).wrapping_sub(c) ^ (c >> 12);
    b = b.wrapping_sub(c).wrapping_sub(a) ^ (a << 16);
    c = c.wrapping_sub(a).wrapping_sub(b) ^ (b >> 5);
    a = a.wrapping_sub(b).wrapping_sub(c) ^ (c >> 3);
    b = b.wrapping_sub(c).wrapping_sub(a) ^ (a << 10);
    c = c.wrapping_sub(a).wrapping_sub(b) ^ (b >> 15);
    (a, b, c)
}

fn rjenkins_bytes(key: &[u8]) -> u32 {
    let (mut a, mut b, mut c) = (0x9e37_79b9_u32, 0x9e37_79b9_u32, 0_u32);
    let mut chunks = key.chunks_exact(12);
    for chunk in &mut chunks {
        let word = |at: usize| {
            u32::from_le_bytes([chunk[at], chunk[at + 1], chunk[at + 2], chunk[at + 3]])
        };
        (a, b, c) = mix(a.wrapping_add(word(0)), b.wrapping_add(word(4)), c.wrapping_add(word(8)));
    }
    c = c.wrapping_add(key.len() as u32);
    // The low byte of `c` is the length's, so the tail's third word starts one byte up.
    let mut tail: [u8; 12] = [0; 12];
    tail[..chunks.remainder().len()].copy_from_slice(chunks.remainder());
    let word = |at: usize| u32::from_le_bytes([tail[at], tail[at + 1], tail[at + 2], tail[at + 3]]);
    mix(a.wrapping_add(word(0)), b.wrapping_add(word(4)), c.wrapping_add(word(8) << 8)).2
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_byte_is_found_where_str_finds_it() {
        let letters = ['\0', '\x01', TAG_END, '\x1f', 'a', '\u{80}', '\u{9e}', 'é'];
        let mut rng = crate::Rng::new(1);
        for length in (0..90).cycle().take(9000) {
            let mut letter = || letters[(rng.below(64) as usize).min(3 + rng.below(5) as usize)];
            let text: String = (0..length).map(|_| letter()).collect();
            for wanted in ['\0', TAG_END] {
                assert_eq!(find_byte(wanted as u8, &text), text.find(wanted), "{text:?}");
            }
        }
    }

    #[test]
    fn stable_mod_splits_in_place() {
        for hash in (0..u32::MAX).step_by(65_537) {
            let before = stable_mod(hash, 8, 7);
            let after = stable_mod(hash, 12, 15);
            assert!(after == before || after == before + 8);
            assert!(after < 12);
        }
    }

    #[test]
    fn object_hash_is_fixed_for_ever() {
        // Placement of stored data depends on these: a change here loses every object.
        assert_eq!(object_hash("", "foo"), 0x7fc1_f406); // `ceph osd map` says pg 7fc1f406 for foo
        assert_ne!(object_hash("ns", "foo"), object_hash("", "foo"));
    }

    #[test]
    fn names_of_one_tag_share_a_hash() {
        assert_eq!(object_hash("", "foo\x1ea"), object_hash("", "foo"));
        assert_eq!(object_hash("ns", "foo\x1eb"), object_hash("", "foo\x1ea"));
        assert_ne!(object_hash("", "fop\x1ea"), object_hash("", "foo\x1ea"));
    }
}
