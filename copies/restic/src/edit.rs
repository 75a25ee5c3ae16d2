//! Replaces some nodes of a tree without decoding the others.
//!
//! The tree must come from [`Node::encode_tree`]. JSON escapes the quotes in a string, so no name
//! can contain the patterns that are searched for.

use crate::Node;
use anyhow::{Context as _, Result};
use memchr::memmem;
use std::collections::BTreeMap;
use std::ops::Range;

const START: &[u8] = b"{\"name\":\"";
const INODE: &[u8] = b",\"inode\":";

pub struct TreeEdit {
    json: Vec<u8>,
    /// The name and the place of each node that was taken out.
    gaps: Vec<(Vec<u8>, Range<usize>)>,
}

impl TreeEdit {
    /// Takes out the nodes whose inode numbers are in the sorted list.
    pub fn begin(json: Vec<u8>, inodes: &[u64]) -> Result<(TreeEdit, Vec<Node>)> {
        let (mut gaps, mut nodes, mut end) = (Vec::new(), Vec::new(), 0);
        for at in memmem::find_iter(&json, INODE) {
            let digits = json[at + INODE.len()..].iter().take_while(|byte| byte.is_ascii_digit());
            let add = |sum: u64, digit: &u8| sum.wrapping_mul(10).wrapping_add((digit & 15).into());
            if inodes.binary_search(&digits.fold(0, add)).is_ok() {
                let invalid = "a directory has another program's encoding";
                let start = memmem::rfind(&json[..at], START).filter(|start| *start >= end);
                let start = start.context(invalid)?;
                let mut values = serde_json::Deserializer::from_slice(&json[start..]).into_iter();
                let node: Node = values.next().context(invalid)??;
                end = start + values.byte_offset();
                gaps.push((node.name.clone(), start..end));
                nodes.push(node);
            }
        }
        Ok((TreeEdit { json, gaps }, nodes))
    }

    /// Puts nodes back under their names. Those that are not given are removed.
    pub fn finish(self, nodes: &[Node]) -> Result<Vec<u8>> {
        let nodes = BTreeMap::from_iter(nodes.iter().map(|node| (&node.name, node)));
        let (mut json, mut copied) = (Vec::with_capacity(self.json.len() + 1024), 0);
        for (name, gap) in &self.gaps {
            json.extend_from_slice(&self.json[copied..gap.start]);
            copied = gap.end;
            match nodes.get(name) {
                Some(node) => serde_json::to_writer(&mut json, node)?,
                None if self.json.get(copied) == Some(&b',') => copied += 1,
                None => drop(json.pop_if(|last| *last == b',')),
            }
        }
        json.extend_from_slice(&self.json[copied..]);
        Ok(json)
    }
}
