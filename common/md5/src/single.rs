//! The compression function for one stream, whose speed is the latency of its chain of steps.
//! The `md-5` crate's takes 1.4 times as long, and limits a large PUT.

use crate::lanes::{Block, ROTATIONS, SINES};

pub(crate) fn compress(state: &mut [u32; 4], blocks: &[Block]) {
    // The compiler would add a known constant last, which lengthens the chain.
    let sines = std::hint::black_box(&SINES);
    for block in blocks {
        let mut next = *state;
        macro_rules! four_steps_from {
            ($($first:literal)*) => {$(
                for number in $first..$first + 4 {
                    next = step(number, next, block, sines[number]);
                }
            )*};
        }
        four_steps_from!(0 4 8 12 16 20 24 28 32 36 40 44 48 52 56 60);
        *state = std::array::from_fn(|at| state[at].wrapping_add(next[at]));
    }
}

/// Only `b` comes from the previous step, so everything else is added first.
#[inline(always)]
fn step(number: usize, [a, b, c, d]: [u32; 4], block: &Block, sine: u32) -> [u32; 4] {
    let (early, late, word) = match number / 16 {
        0 => (0, d ^ (b & (c ^ d)), number),
        1 => (c & !d, b & d, 5 * number + 1),
        2 => (0, b ^ (c ^ d), 3 * number + 5),
        _ => (0, c ^ (b | !d), 7 * number),
    };
    let word = u32::from_le_bytes(block.as_chunks().0[word % 16]);
    let sum = a.wrapping_add(word).wrapping_add(sine).wrapping_add(early).wrapping_add(late);
    [d, b.wrapping_add(sum.rotate_left(ROTATIONS[number / 16][number % 4])), b, c]
}
