//! The least bytes to copy if PGs could be divided freely, as a minimum-cost flow.
//!
//! ```text
//!  source --all replicas--> PG --one replica--> its part in a domain --copy?--> OSD --range--> sink
//! ```
//!
//! Every legal placement is such a flow, so none copies less.

use std::collections::{BTreeMap, VecDeque};

/// Pairs of a PG and an OSD. A larger problem is not solved.
pub(super) const PAIRS_MAX: usize = 250_000;
const SOURCE: usize = 0;
const SINK: usize = 1;
const FIRST_OSD: usize = 2;

/// An OSD's index and its failure domain.
pub(super) type Place = (usize, i32);

pub(super) struct Pg {
    pub bytes: f64,
    pub replicas: usize,
    /// Index in [`Problem::rules`].
    pub rule: usize,
    /// The replicas that may stay.
    pub holders: Vec<Place>,
}

#[derive(Default)]
pub(super) struct Problem {
    /// The least and the most bytes of each OSD.
    pub ranges: Vec<(f64, f64)>,
    /// Where each rule may put a replica.
    pub rules: Vec<Vec<Place>>,
    pub pgs: Vec<Pg>,
}

impl Problem {
    /// `None` if no placement is within the ranges.
    pub fn least_copied(&self) -> Option<f64> {
        let leaving = vec![Vec::new(); FIRST_OSD + self.ranges.len()];
        let mut network = Network { edges: Vec::new(), leaving };
        let (mut required, mut copies) = (Vec::new(), Vec::new());
        // Dearer than any chain of copies, so that all OSDs get their least bytes first.
        let optional = self.ranges.len() as i32 + 1;
        for (osd, &(low, high)) in (FIRST_OSD..).zip(&self.ranges) {
            let low = low.floor().max(0.0);
            required.push(network.edge(osd, SINK, low, 0));
            network.edge(osd, SINK, high.ceil() - low, optional);
        }
        for pg in &self.pgs {
            let (node, mut domains) = (network.node(), BTreeMap::new());
            required.push(network.edge(SOURCE, node, pg.bytes * pg.replicas as f64, 0));
            for (places, cost) in [(&pg.holders, 0), (&self.rules[pg.rule], 1)] {
                for &(osd, domain) in places {
                    let part = *domains.entry(domain).or_insert_with(|| {
                        let part = network.node();
                        network.edge(node, part, pg.bytes, 0);
                        part
                    });
                    let edge = network.edge(part, FIRST_OSD + osd, pg.bytes, cost);
                    copies.extend((cost > 0).then_some(edge));
                }
            }
        }
        network.fill();
        let copied = copies.iter().map(|edge| network.edges[edge ^ 1].room as f64).sum();
        required.iter().all(|&edge| network.edges[edge].room == 0).then_some(copied)
    }
}

#[derive(Clone, Copy)]
struct Edge {
    to: usize,
    room: u64,
    cost: i32,
}

/// A path's cost, and then its number of edges.
type Distance = (i32, u32);
const UNREACHED: Distance = (i32::MAX, 0);

struct Network {
    /// The reverse of edge `n` is `n ^ 1`.
    edges: Vec<Edge>,
    /// By node.
    leaving: Vec<Vec<usize>>,
}

impl Network {
    fn node(&mut self) -> usize {
        self.leaving.push(Vec::new());
        self.leaving.len() - 1
    }

    fn edge(&mut self, from: usize, to: usize, bytes: f64, cost: i32) -> usize {
        let edge = self.edges.len();
        self.edges.push(Edge { to, room: bytes as u64, cost });
        self.edges.push(Edge { to: from, room: 0, cost: -cost });
        self.leaving[from].push(edge);
        self.leaving[to].push(edge ^ 1);
        edge
    }

    /// Saturates the shortest paths until there are none.
    fn fill(&mut self) {
        loop {
            let distances = self.distances();
            if distances[SINK] == UNREACHED {
                return;
            }
            let mut next = vec![0; distances.len()];
            while self.push(SOURCE, u64::MAX, &distances, &mut next) > 0 {}
        }
    }

    /// Bellman-Ford with a queue.
    fn distances(&self) -> Vec<Distance> {
        let mut distances = vec![UNREACHED; self.leaving.len()];
        distances[SOURCE] = (0, 0);
        let mut queue = VecDeque::from([(SOURCE, (0, 0))]);
        while let Some((node, distance)) = queue.pop_front() {
            if distance != distances[node] {
                continue;
            }
            for &edge in &self.leaving[node] {
                let Edge { to, room, cost } = self.edges[edge];
                let new = (distance.0 + cost, distance.1 + 1);
                if room > 0 && new < distances[to] {
                    distances[to] = new;
                    queue.push_back((to, new));
                }
            }
        }
        distances
    }

    /// Sends up to `most` along one shortest path. `next` has each node's first edge still to try.
    fn push(&mut self, node: usize, most: u64, distances: &[Distance], next: &mut [usize]) -> u64 {
        if node == SINK {
            return most;
        }
        while let Some(&edge) = self.leaving[node].get(next[node]) {
            let Edge { to, room, cost } = self.edges[edge];
            if room > 0
                && distances[to] == (distances[node].0 + cost, distances[node].1 + 1)
                && let sent @ 1.. = self.push(to, most.min(room), distances, next)
            {
                self.edges[edge].room -= sent;
                self.edges[edge ^ 1].room += sent;
                return sent;
            }
            next[node] += 1;
        }
        0
    }
}

/// No set of `sizes`, which are sorted, has a sum from `needed` up to below the result.
pub(super) fn round_up(needed: f64, sizes: &[f64]) -> f64 {
    if needed <= 0.0 {
        return 0.0;
    }
    let (small, large) = sizes.split_at(sizes.partition_point(|&size| size < needed));
    let (mut least, mut most) = (0.0, 0.0);
    let several = small.iter().zip(small.iter().rev()).find_map(|(low, high)| {
        (least, most) = (least + low, most + high);
        (most >= needed).then_some(needed.max(least))
    });
    several.into_iter().chain(large.first().copied()).reduce(f64::min).unwrap_or(needed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use nacre_types::Rng;

    /// The least bytes copied, over all placements of two replicas.
    fn exhaustive(problem: &Problem, pgs: &[Pg], loads: [f64; 5]) -> f64 {
        let Some((pg, rest)) = pgs.split_first() else {
            let mut osds = problem.ranges.iter().zip(loads);
            let fits = osds.all(|(&(low, high), load)| (low..=high).contains(&load));
            return if fits { 0.0 } else { f64::INFINITY };
        };
        let (places, mut least) = (&problem.rules[pg.rule], f64::INFINITY);
        for a in places {
            for b in places.iter().filter(|b| b.1 > a.1) {
                let (mut loads, mut copied) = (loads, 0.0);
                for place in [a, b] {
                    loads[place.0] += pg.bytes;
                    copied += pg.bytes * f64::from(!pg.holders.contains(place));
                }
                least = least.min(copied + exhaustive(problem, rest, loads));
            }
        }
        least
    }

    #[test]
    fn no_placement_copies_less_than_the_bound() {
        let (mut rng, mut reached) = (Rng::new(1), 0);
        let rules = [[0, 0, 1, 1, 2], [0, 1, 2, 3, 4]].map(|one| Vec::from_iter((0..).zip(one)));
        for _ in 0..300 {
            let pgs = Vec::from_iter([0, 0, 0, 1].map(|rule| {
                let holders = rules[rule].iter().copied().filter(|_| rng.chance(2, 5)).collect();
                Pg { bytes: rng.range(2, 5) as f64, replicas: 2, rule, holders }
            }));
            let ranges = (0..5).map(|_| rng.below(7) as f64).map(|low| (low, low + 4.0)).collect();
            let problem = Problem { ranges, rules: rules.to_vec(), pgs };
            let least = exhaustive(&problem, &problem.pgs, [0.0; 5]);
            if least.is_finite() {
                let bound = problem.least_copied().unwrap();
                assert!(bound <= least, "{bound} > {least}");
                reached += u32::from(bound == least);
            }
        }
        assert!(reached >= 30, "{reached}");
    }

    #[test]
    fn rounding_up_passes_no_sum() {
        let sizes = [8.0, 9.0, 12.0, 21.0, 40.0];
        for set in 0..32 {
            let sum: f64 = (0..5).filter(|at| set >> at & 1 == 1).map(|at| sizes[at]).sum();
            assert!((0..=sum as u32).all(|needed| round_up(needed.into(), &sizes) <= sum));
        }
        assert_eq!([1.0, 10.0, 13.0].map(|needed| round_up(needed, &sizes)), [8.0, 12.0, 17.0]);
    }
}
