//! The small JSON files of a repository.

use crate::Id;
use crate::key::random;
use crate::text::{nanoseconds, or_default};
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
pub struct Config {
    pub version: u32,
    id: Id,
    /// Only restic's own backups use it.
    chunker_polynomial: String,
}

const DEGREE: u32 = 53;

impl Config {
    pub fn generate() -> anyhow::Result<Config> {
        loop {
            let polynomial = u64::from_le_bytes(random()?) >> (64 - DEGREE) | 1 << DEGREE;
            if is_irreducible(polynomial) {
                let chunker_polynomial = format!("{polynomial:x}");
                return Ok(Config { version: 2, id: Id(random()?), chunker_polynomial });
            }
        }
    }
}

/// The degree is prime, so the factors of x^(2^53) - x over GF(2) are x, x + 1 and the irreducible
/// polynomials of that degree.
fn is_irreducible(polynomial: u64) -> bool {
    let square = |value: u64| {
        (0..DEGREE).rev().fold(0_u64, |sum, bit| {
            let sum = (sum << 1) ^ ((value >> bit & 1) * value);
            sum ^ ((sum >> DEGREE) * polynomial)
        })
    };
    (0..DEGREE).fold(2, |power, _| square(power)) == 2
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Snapshot {
    #[serde(with = "nanoseconds")]
    pub time: i64,
    pub tree: Id,
    #[serde(deserialize_with = "or_default")]
    pub paths: Vec<String>,
    #[serde(default)]
    pub hostname: String,
    #[serde(default, deserialize_with = "or_default")]
    pub tags: Vec<String>,
}

#[derive(Serialize, Deserialize)]
pub struct Lock {
    #[serde(with = "nanoseconds")]
    pub time: i64,
    pub exclusive: bool,
    #[serde(default)]
    pub hostname: String,
    pub pid: u32,
    /// Names the process beyond doubt, which a host name and a PID do not in containers.
    pub nacre_process: Option<String>,
}
