//! A lower bound of what is stored, which must never be above a quota.
//!
//! An object or part counts from the acknowledgement of its put until a request is sent that may
//! remove it. Usage may be above a limit that was just lowered, so a limit binds from the first put
//! that began after it was set and that added something.

use crate::workload::quotas::BUCKETS;
use bytes::Bytes;
use nacre_types::reached;
use std::collections::BTreeMap;

/// Bytes and objects. As a limit, `u64::MAX` is none.
pub type Usage = [u64; 2];
/// How often each quota has been set: those of the buckets, then that of the account.
pub type Generations = [u64; BUCKETS + 1];

#[derive(Clone, Copy)]
struct Quota {
    /// The highest that can be in force.
    limits: Usage,
    /// The highest that usage can be.
    ceiling: Usage,
    generation: u64,
}

impl Default for Quota {
    fn default() -> Quota {
        Quota { limits: [u64::MAX; 2], ceiling: [u64::MAX; 2], generation: 0 }
    }
}

/// The quotas of all buckets and of their account, which has the number [`BUCKETS`].
#[derive(Default)]
pub struct Model {
    quotas: [Quota; BUCKETS + 1],
    /// By bucket and key.
    stored: BTreeMap<(usize, Bytes), Usage>,
}

impl Model {
    /// These limits may apply from now on.
    pub fn begin_set(&mut self, subject: usize, limits: Usage) {
        let quota = &mut self.quotas[subject];
        quota.limits = [0, 1].map(|unit| quota.limits[unit].max(limits[unit]));
        quota.ceiling = [0, 1].map(|unit| quota.ceiling[unit].max(limits[unit]));
    }

    /// They have replaced all earlier ones.
    pub fn end_set(&mut self, subject: usize, limits: Usage) {
        self.quotas[subject].limits = limits;
        self.quotas[subject].generation += 1;
    }

    /// To be read before a put is sent.
    pub fn generations(&self) -> Generations {
        self.quotas.map(|quota| quota.generation)
    }

    /// A key has at least this much from now on.
    pub fn store(&mut self, bucket: usize, key: &Bytes, usage: Usage) {
        match usage {
            [0, 0] => self.stored.remove(&(bucket, key.clone())),
            _ => self.stored.insert((bucket, key.clone()), usage),
        };
    }

    /// A put that began in the generations `began` has added bytes, objects, or both.
    pub fn grew(&mut self, bucket: usize, has_grown: [bool; 2], began: Generations) {
        for subject in [bucket, BUCKETS] {
            let quota = &mut self.quotas[subject];
            for unit in [0, 1] {
                if has_grown[unit] && quota.generation == began[subject] {
                    quota.ceiling[unit] = quota.limits[unit].min(quota.ceiling[unit]);
                }
            }
        }
    }

    /// Fails if more is stored than a quota allows.
    pub fn check(&self) -> Result<(), String> {
        for (subject, quota) in self.quotas.iter().enumerate() {
            for (unit, name) in ["bytes", "objects"].into_iter().enumerate() {
                let own =
                    self.stored.iter().filter(|(key, _)| subject == BUCKETS || key.0 == subject);
                let (used, limit) =
                    (own.map(|(_, usage)| usage[unit]).sum::<u64>(), quota.ceiling[unit]);
                if used > limit {
                    let of = if subject == BUCKETS {
                        "the account".into()
                    } else {
                        format!("bucket {subject}")
                    };
                    return Err(format!("{of} has {used} {name}, but may have {limit}"));
                }
                if used > limit - limit / 10 {
                    reached("quotas: a put left less than a tenth of a quota");
                }
            }
        }
        Ok(())
    }
}
