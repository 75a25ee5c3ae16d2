//! The compression function of RFC 1321, section 3.4, on vectors.

use fearless_simd::prelude::*;
use fearless_simd::{Level, dispatch, u32x8};

/// Streams that are hashed at once.
pub const LANES: usize = 8;

pub(crate) type Block = [u8; 64];
/// Each of the four state words, for all lanes.
pub(crate) type States = [[u32; LANES]; 4];

/// `floor(2^32 * abs(sin(step + 1)))`.
#[rustfmt::skip]
pub(crate) const SINES: [u32; 64] = [
    0xd76a_a478, 0xe8c7_b756, 0x2420_70db, 0xc1bd_ceee, 0xf57c_0faf, 0x4787_c62a, 0xa830_4613,
    0xfd46_9501, 0x6980_98d8, 0x8b44_f7af, 0xffff_5bb1, 0x895c_d7be, 0x6b90_1122, 0xfd98_7193,
    0xa679_438e, 0x49b4_0821, 0xf61e_2562, 0xc040_b340, 0x265e_5a51, 0xe9b6_c7aa, 0xd62f_105d,
    0x0244_1453, 0xd8a1_e681, 0xe7d3_fbc8, 0x21e1_cde6, 0xc337_07d6, 0xf4d5_0d87, 0x455a_14ed,
    0xa9e3_e905, 0xfcef_a3f8, 0x676f_02d9, 0x8d2a_4c8a, 0xfffa_3942, 0x8771_f681, 0x6d9d_6122,
    0xfde5_380c, 0xa4be_ea44, 0x4bde_cfa9, 0xf6bb_4b60, 0xbebf_bc70, 0x289b_7ec6, 0xeaa1_27fa,
    0xd4ef_3085, 0x0488_1d05, 0xd9d4_d039, 0xe6db_99e5, 0x1fa2_7cf8, 0xc4ac_5665, 0xf429_2244,
    0x432a_ff97, 0xab94_23a7, 0xfc93_a039, 0x655b_59c3, 0x8f0c_cc92, 0xffef_f47d, 0x8584_5dd1,
    0x6fa8_7e4f, 0xfe2c_e6e0, 0xa301_4314, 0x4e08_11a1, 0xf753_7e82, 0xbd3a_f235, 0x2ad7_d2bb,
    0xeb86_d391,
];
pub(crate) const ROTATIONS: [[u32; 4]; 4] =
    [[7, 12, 17, 22], [5, 9, 14, 20], [4, 11, 16, 23], [6, 10, 15, 21]];

/// All inputs have the same length.
pub(crate) fn compress(level: Level, states: &mut States, inputs: [&[Block]; LANES]) {
    dispatch!(level, simd => compress_with(simd, states, inputs));
}

#[inline(always)]
fn compress_with<S: Simd>(simd: S, states: &mut States, inputs: [&[Block]; LANES]) {
    let mut state = [u32x8::splat(simd, 0); 4];
    for (vector, words) in state.iter_mut().zip(&*states) {
        *vector = u32x8::from_slice(simd, words);
    }
    for block in 0..inputs[0].len() {
        let mut words = [[0; LANES]; 16];
        for (lane, input) in inputs.iter().enumerate() {
            for (word, bytes) in words.iter_mut().zip(input[block].as_chunks().0) {
                word[lane] = u32::from_le_bytes(*bytes);
            }
        }
        let mut next = state;
        // Unrolled, so that rotations and indices are constants.
        macro_rules! four_steps_from {
            ($($first:literal)*) => {$(
                for number in $first..$first + 4 {
                    next = step(simd, number, next, &words);
                }
            )*};
        }
        four_steps_from!(0 4 8 12 16 20 24 28 32 36 40 44 48 52 56 60);
        for (vector, added) in state.iter_mut().zip(next) {
            *vector += added;
        }
    }
    *states = state.map(Into::into);
}

#[inline(always)]
fn step<S: Simd>(
    simd: S,
    number: usize,
    [a, b, c, d]: [u32x8<S>; 4],
    words: &[[u32; LANES]; 16],
) -> [u32x8<S>; 4] {
    let (mixed, word) = match number / 16 {
        0 => (d ^ (b & (c ^ d)), number),
        1 => ((b & d) | (c & !d), 5 * number + 1),
        2 => (b ^ (c ^ d), 3 * number + 5),
        _ => (c ^ (b | !d), 7 * number),
    };
    let sum = a + u32x8::from_slice(simd, &words[word % 16]) + SINES[number] + mixed;
    let bits = ROTATIONS[number / 16][number % 4];
    [d, b + ((sum << bits) | (sum >> (32 - bits))), b, c]
}
