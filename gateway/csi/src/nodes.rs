//! Which machines run the driver, and which volumes were published to them.

use nacre_node::{Call, Kind, Refusal};
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

/// Knows the machines, and notes what orchestrators publish to them before it is used there.
pub trait Nodes: Send + Sync {
    /// Notes that a machine is to have a volume. `NotFound` if none of this name runs the driver,
    /// `Exists` if it has the volume in the other mode, `Full` if it has as many as it can.
    fn publish(&self, node: &str, volume: &str, read_only: bool) -> Call<'_, ()>;

    /// Forgets that, of one machine or of all. What nobody noted counts as forgotten.
    fn unpublish(&self, node: Option<&str>, volume: &str) -> Call<'_, ()>;
}

/// How many volumes a machine has of those it can have, and how it has one: what every
/// implementation of [`Nodes`] decides alike.
pub fn may_publish(
    node: &str,
    published: &BTreeMap<String, bool>,
    volumes_max: usize,
    volume: &str,
    read_only: bool,
) -> Result<(), Refusal> {
    match published.get(volume) {
        Some(now) if *now == read_only => Ok(()),
        Some(now) => {
            let mode = if *now { "reading only" } else { "writing" };
            let text = format!("the volume is published to node {node} for {mode} already");
            Err(Refusal::new(Kind::Exists, text))
        }
        None if published.len() >= volumes_max => {
            let text = format!("node {node} has {volumes_max} volumes already, which is its limit");
            Err(Refusal::new(Kind::Full, text))
        }
        None => Ok(()),
    }
}

/// The refusal that `Nodes::publish` gives for a machine that does not run the driver.
pub fn unknown(node: &str) -> Refusal {
    let node: String = node.chars().take(100).collect();
    Refusal::new(Kind::NotFound, format!("no node {node:?} runs the driver"))
}

/// Machines that are known beforehand, as long as this process lives.
pub struct FixedNodes {
    volumes_max: usize,
    /// By machine and volume, whether it is for reading only.
    published: Mutex<BTreeMap<String, BTreeMap<String, bool>>>,
}

impl FixedNodes {
    /// Machines of these names, each with room for `volumes_max` volumes and none published yet.
    pub fn new<'a>(names: impl IntoIterator<Item = &'a str>, volumes_max: usize) -> FixedNodes {
        let published = names.into_iter().map(|name| (name.to_owned(), BTreeMap::new())).collect();
        FixedNodes { volumes_max, published: Mutex::new(published) }
    }

    fn publish_now(&self, node: &str, volume: &str, read_only: bool) -> Result<(), Refusal> {
        // Each change is one insertion: no panic leaves it half done.
        let mut nodes = self.published.lock().unwrap_or_else(PoisonError::into_inner);
        let published = nodes.get_mut(node).ok_or_else(|| unknown(node))?;
        may_publish(node, published, self.volumes_max, volume, read_only)?;
        published.insert(volume.into(), read_only);
        Ok(())
    }
}

impl Nodes for FixedNodes {
    fn publish(&self, node: &str, volume: &str, read_only: bool) -> Call<'_, ()> {
        Box::pin(std::future::ready(self.publish_now(node, volume, read_only)))
    }

    fn unpublish(&self, node: Option<&str>, volume: &str) -> Call<'_, ()> {
        let mut nodes = self.published.lock().unwrap_or_else(PoisonError::into_inner);
        for (name, published) in nodes.iter_mut() {
            if node.is_none_or(|node| node == name) {
                published.remove(volume);
            }
        }
        Box::pin(std::future::ready(Ok(())))
    }
}
