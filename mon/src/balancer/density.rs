//! Estimates each pool's density: the bytes on disk for each byte of its objects' sizes.
//!
//! PGs report sizes, which count holes and shared blocks. OSDs report allocated bytes. Objects are
//! hashed, so a pool has nearly the same density on all OSDs, and each OSD gives one linear
//! equation. A bounded least-squares fit solves them.

use super::Usage;
use crate::leader::Memory;
use nacre_maps::OsdMap;
use nacre_types::{Instant, OsdId, PoolId};
use std::collections::{BTreeMap, BTreeSet};

/// By pool. An absent pool has density 1.
pub(crate) type Densities = BTreeMap<PoolId, f64>;

/// The estimate stays while its root mean square error is below this, or no fit is clearly better.
const ERROR_MIN: f64 = 0.005;
const ERROR_RATIO_MAX: f64 = 0.7;
/// Small objects are rounded up to blocks, so a density can exceed 1.
const BOUNDS: (f64, f64) = (1e-4, 4.0);
/// Pulls a density that the equations leave open towards 1.
const RIDGE: f64 = 1e-6;
/// An OSD with less data says too little.
const USED_BYTES_MIN: u64 = 16 << 20;
/// Multiplications that one fit may take, and the sweeps that are enough for few pools.
const WORK_MAX: usize = 20_000_000;
const SWEEPS_MAX: usize = 50_000;

/// One OSD's bytes of each pool, divided by its used bytes. Weighted by density, they sum to 1.
type Equation = BTreeMap<PoolId, f64>;

/// Updates the leader's estimate if the reports contradict it.
pub(super) fn update(map: &OsdMap, memory: &mut Memory, now: Instant) {
    let equations = equations(map, memory, now);
    let before = error(&equations, &memory.densities);
    if before > ERROR_MIN {
        let fitted = fit(&equations);
        if error(&equations, &fitted) < before * ERROR_RATIO_MAX {
            memory.densities.extend(fitted);
            memory.densities.retain(|&pool, _| map.pool(pool).is_some());
        }
    }
}

/// Those of the OSDs that neither receive nor delete a PG. None if most OSDs do.
fn equations(map: &OsdMap, memory: &Memory, now: Instant) -> Vec<Equation> {
    let usage = Usage::new(map, memory, now);
    let (mut osds, mut busy) =
        (BTreeMap::<OsdId, (u32, Equation)>::new(), BTreeSet::<OsdId>::new());
    for pg in map.pgs() {
        let Some(stat) = usage.stat(pg).filter(|_| usage.is_at_rest(map, pg)) else {
            busy.extend(map.pg_members(pg));
            continue;
        };
        for &osd in map.pg_members(pg) {
            let (count, sizes) = osds.entry(osd).or_default();
            *count += 1;
            *sizes.entry(pg.pool).or_default() += stat.bytes as f64;
        }
    }
    let mut equations = Vec::new();
    for (osd, (count, mut sizes)) in osds {
        let Some(stats) = memory.osds.get(&osd).map(|report| &report.stats) else { continue };
        if stats.pg_count > count {
            busy.insert(osd);
        } else if !busy.contains(&osd) && stats.used_bytes >= USED_BYTES_MIN {
            sizes.values_mut().for_each(|bytes| *bytes /= stats.used_bytes as f64);
            equations.push(sizes);
        }
    }
    if busy.len() > equations.len() { Vec::new() } else { equations }
}

fn error(equations: &[Equation], densities: &Densities) -> f64 {
    let term = |(pool, size): (&PoolId, &f64)| size * densities.get(pool).unwrap_or(&1.0);
    let errors = equations.iter().map(|sizes| sizes.iter().map(term).sum::<f64>() - 1.0);
    (errors.map(|error| error * error).sum::<f64>() / equations.len().max(1) as f64).sqrt()
}

/// Coordinate descent, the largest pool first: it is the likeliest to be sparse.
fn fit(equations: &[Equation]) -> Densities {
    let mut columns: BTreeMap<PoolId, Vec<(usize, f64)>> = BTreeMap::new();
    for (row, sizes) in equations.iter().enumerate() {
        sizes.iter().for_each(|(&pool, &size)| columns.entry(pool).or_default().push((row, size)));
    }
    let norm = |column: &[(usize, f64)]| column.iter().map(|(_, size)| size * size).sum::<f64>();
    let mut pools =
        Vec::from_iter(columns.iter().map(|(&pool, column)| (pool, column, norm(column), 1.0)));
    pools.sort_by(|a, b| b.2.total_cmp(&a.2));
    let mut errors =
        Vec::from_iter(equations.iter().map(|sizes| sizes.values().sum::<f64>() - 1.0));
    let terms: usize = columns.values().map(Vec::len).sum();
    for _ in 0..(WORK_MAX / terms.max(1)).clamp(1, SWEEPS_MAX) {
        let mut is_done = true;
        for (_, column, norm, density) in &mut pools {
            let ridge = RIDGE * column.len() as f64;
            let slope: f64 = column.iter().map(|&(row, size)| size * errors[row]).sum();
            let next: f64 = *density - (slope + ridge * (*density - 1.0)) / (*norm + ridge);
            let step: f64 = next.clamp(BOUNDS.0, BOUNDS.1) - *density;
            column.iter().for_each(|&(row, size)| errors[row] += size * step);
            *density += step;
            is_done &= step.abs() < *density * 1e-7;
        }
        if is_done {
            break;
        }
    }
    pools.into_iter().map(|(pool, _, _, density)| (pool, density)).collect()
}
