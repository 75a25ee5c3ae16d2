//! Which monitors each node dials, decided as the messenger does. A node's list outlasts its
//! restarts, as its credential file does.

use super::letter;
use crate::network::NodeId;
use nacre_maps::{MonFollower, MonMap};
use nacre_wire::messages::Maps;
use std::cmp::Ordering;
use std::collections::BTreeMap;

/// Until a node has received a monmap, and unless `is_on`, it dials the first monitors in turn.
#[derive(Default)]
pub struct Following {
    pub is_on: bool,
    followers: BTreeMap<NodeId, MonFollower>,
    lists: BTreeMap<NodeId, Vec<usize>>,
}

impl Following {
    pub(super) fn restarted(&mut self, node: NodeId) {
        self.followers.remove(&node);
    }

    /// The monitors that a node knows. `None` for the first ones.
    pub(crate) fn list(&self, node: NodeId) -> Option<Vec<usize>> {
        self.lists.get(&node).cloned()
    }

    pub(crate) fn restore_list(&mut self, node: NodeId, list: Option<Vec<usize>>) {
        self.lists.remove(&node);
        self.lists.extend(list.map(|list| (node, list)));
    }

    /// Takes in a monitor's maps. Returns how its generation compares with the node's.
    pub(super) fn receive(&mut self, node: NodeId, maps: &Maps) -> Ordering {
        if !self.is_on {
            return Ordering::Equal;
        }
        let follower = self.followers.entry(node).or_default();
        if MonFollower::is_announcement(maps.newest, maps.auth_epoch) {
            *follower = MonFollower::default();
        }
        let order = follower.meet(maps.auth_epoch);
        if order != Ordering::Less
            && let Some(Ok(map)) = maps.monmap.as_deref().map(MonMap::decode)
            && follower.adopt(&map)
        {
            self.lists.insert(node, map.mons.keys().map(|name| letter(name)).collect());
        }
        order
    }

    /// The monitor `wanted`, or the next one that the node knows. `first` is the number of the first
    /// monitors.
    pub(super) fn choose(&self, node: NodeId, wanted: usize, first: usize) -> usize {
        match self.lists.get(&node) {
            Some(list) => list.iter().copied().find(|&at| at >= wanted).unwrap_or(list[0]),
            None => wanted % first,
        }
    }
}
