//! What a CRUSH rule allows, for rules of the form "one OSD from each of several failure domains
//! below one root". The planner leaves all other rules to CRUSH.

use crate::fault_groups::Disks;
use nacre_crush::{CrushMap, Step};
use nacre_maps::{OsdMap, Pool, WEIGHT_IN};
use nacre_types::OsdId;
use std::collections::{BTreeMap, BTreeSet};

/// An OSD that a rule can choose.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct Leaf {
    /// The CRUSH ID of its failure domain.
    pub domain: i32,
    /// CRUSH weight times reweight, above zero.
    pub weight: f64,
}

/// A pool's rule and size, resolved against one osdmap.
pub(super) struct Rule {
    pub size: usize,
    /// The number of members that a PG can have: its size, unless failure domains are too few.
    pub width: usize,
    /// By OSD ID.
    leaves: Vec<Option<Leaf>>,
    /// The fault group of each OSD, if a PG must have members in two. Otherwise it is empty.
    groups: BTreeMap<OsdId, i32>,
}

impl Rule {
    /// `None` if the rule has another form, or reaches an item twice.
    pub fn of(map: &OsdMap, pool: &Pool, disks: &BTreeMap<u64, Disks>) -> Option<Rule> {
        let crush = map.crush();
        let (root, class, types) = parse(crush, pool)?;
        let (mut leaves, mut seen, mut domains) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
        // Each entry has a bucket, its weight's factor, its domain and the types still to choose.
        let mut pending = vec![(crush.bucket(root)?, 1.0, None, &types[..])];
        while let Some((bucket, factor, domain, types)) = pending.pop() {
            // The tree of a device class ignores the weights that buckets have in their parents.
            let items = bucket.items.iter();
            for item in items.filter(|item| item.weight > 0 || (item.id < 0 && class.is_some())) {
                if !seen.insert(item.id) {
                    return None;
                }
                let is_chosen = types.first() == Some(&crush.item_type(item.id)?);
                let types = &types[usize::from(is_chosen)..];
                let domain = domain.or(is_chosen.then_some(item.id));
                let weight = factor * f64::from(item.weight);
                if let Some(child) = crush.bucket(item.id) {
                    let own = weight / f64::from(child.weight().max(1));
                    pending.push((child, if class.is_some() { 1.0 } else { own }, domain, types));
                    continue;
                }
                let id = item.id as u32;
                let has_class = class.is_none() || crush.device(id)?.class.as_deref() == class;
                let info = map.osd(OsdId(id)).filter(|info| info.is_in() && has_class);
                if let (Some(info), Some(domain), []) = (info, domain, types) {
                    let weight = weight * f64::from(info.weight) / f64::from(WEIGHT_IN);
                    leaves.resize(leaves.len().max(id as usize + 1), None);
                    leaves[id as usize] = Some(Leaf { domain, weight });
                    domains.insert(domain);
                }
            }
        }
        let size = pool.size as usize;
        let mut rule =
            Rule { size, width: size.min(domains.len()), leaves, groups: BTreeMap::new() };
        if let Some(shared) = crate::failure_domain::avoided(crush, pool) {
            rule.span(shared.groups(crush, disks, rule.leaves().map(|(osd, _)| osd)));
        }
        Some(rule)
    }

    /// Demands members in two groups, if there are two. No group can then have more than all but
    /// one replica, which limits its weight.
    fn span(&mut self, groups: BTreeMap<OsdId, i32>) {
        let mut weights = BTreeMap::<i32, f64>::new();
        for (osd, leaf) in self.leaves() {
            *weights.entry(groups[&osd]).or_default() += leaf.weight;
        }
        if weights.len() < 2 || self.width < 2 {
            return;
        }
        let total: f64 = weights.values().sum();
        for (osd, group) in &groups {
            let most = (total - weights[group]) * (self.width - 1) as f64;
            if let Some(leaf) = &mut self.leaves[osd.0 as usize] {
                leaf.weight *= (most / weights[group]).min(1.0);
            }
        }
        self.groups = groups;
    }

    pub fn leaf(&self, osd: OsdId) -> Option<Leaf> {
        *self.leaves.get(osd.0 as usize)?
    }

    pub fn leaves(&self) -> impl Iterator<Item = (OsdId, Leaf)> {
        (0..).zip(&self.leaves).filter_map(|(id, leaf)| Some((OsdId(id), (*leaf)?)))
    }

    /// Whether two OSDs are in one failure domain. OSDs of one disk always are: see
    /// [`crate::shared_disks`].
    pub fn collide(&self, a: OsdId, b: OsdId) -> bool {
        self.leaf(a).zip(self.leaf(b)).is_some_and(|(a, b)| a.domain == b.domain)
    }

    /// Whether `osd` may join `members` once `leaving` has left.
    pub fn admits(&self, members: &[OsdId], leaving: Option<OsdId>, osd: OsdId) -> bool {
        let blocks =
            |&other: &OsdId| other == osd || (Some(other) != leaving && self.collide(other, osd));
        let fills = |group: &i32| {
            let staying = members.iter().filter(|&&other| Some(other) != leaving);
            staying.filter(|other| self.groups.get(other) == Some(group)).count() + 1 >= self.width
        };
        self.leaf(osd).is_some()
            && !members.iter().any(blocks)
            && !self.groups.get(&osd).is_some_and(fills)
    }

    /// Whether a PG may have these members. It may have too few.
    pub fn allows(&self, members: &[OsdId]) -> bool {
        members.len() <= self.size
            && (0..members.len()).all(|at| self.admits(&members[..at], None, members[at]))
    }
}

/// The root, the device class, and the types chosen on the way down, the failure domain first.
fn parse<'a>(crush: &'a CrushMap, pool: &Pool) -> Option<(i32, Option<&'a str>, Vec<u32>)> {
    let selects =
        |step: &&Step| matches!(step, Step::Take { .. } | Step::Choose { .. } | Step::Emit);
    let steps: Vec<&Step> = crush.rule(pool.rule)?.steps.iter().filter(selects).collect();
    let [Step::Take { item, class }, choices @ .., Step::Emit] = &steps[..] else { return None };
    let (mut types, mut has_osds) = (Vec::new(), false);
    for &step in choices {
        let &Step::Choose { leaf, num, type_id, .. } = step else { return None };
        let fits = if types.is_empty() { num == 0 || num >= pool.size as i32 } else { num == 1 };
        if has_osds || !fits {
            return None;
        }
        types.push(type_id);
        has_osds = leaf || type_id == 0;
    }
    has_osds.then_some((*item, class.as_deref(), types))
}
