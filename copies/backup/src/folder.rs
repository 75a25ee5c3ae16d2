//! Builds nested restic trees from paths.

use crate::repository::Repository;
use anyhow::Result;
use nacre_restic::{Id, Node};
use std::collections::BTreeMap;
use std::rc::Rc;

const DEPTH_MAX: usize = 64;

#[derive(Default)]
pub struct Folder {
    nodes: BTreeMap<Vec<u8>, Node>,
    folders: BTreeMap<Vec<u8>, Folder>,
}

impl Folder {
    /// Returns false if the path is taken, or if no file system could have it.
    pub fn insert(&mut self, path: &[u8], node: &Node) -> bool {
        let names: Vec<&[u8]> = path.split(|byte| *byte == b'/').collect();
        let is_valid =
            names.len() <= DEPTH_MAX && names.iter().all(|name| Node::is_valid_name(name));
        is_valid && self.insert_below(&names, node)
    }

    fn insert_below(&mut self, names: &[&[u8]], node: &Node) -> bool {
        match *names {
            [name, ..] if self.nodes.contains_key(name) => false,
            [name] if !self.folders.contains_key(name) => {
                self.nodes.insert(name.into(), Node { name: name.into(), ..node.clone() }).is_none()
            }
            [name, _, ..] => {
                self.folders.entry(name.into()).or_default().insert_below(&names[1..], node)
            }
            _ => false,
        }
    }

    pub async fn save(self, repository: &Rc<Repository>) -> Result<Id> {
        let mut nodes = Vec::from_iter(self.nodes.into_values());
        for (name, folder) in self.folders {
            nodes.push(Node::directory(&name, Box::pin(folder.save(repository)).await?));
        }
        repository.save_tree(nodes).await
    }
}
