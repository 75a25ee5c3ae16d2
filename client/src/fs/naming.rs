//! The object names of a tree in one pool, and what a clone's objects inherit.
//!
//! A file system's own tree uses plain names. A subvolume stores the plain name `NAME` as
//! `FAMILY.NAME 0x1e fsID`, which puts it into one PG with the same object of its ancestors.

use super::layout::namespace;
use crate::{ErrorCode, Object, ObjectRequest, Pool, Result};
use nacre_admin::fs_tree::{self, Tree};
use nacre_types::{TAG_END, mutant};
use nacre_wire::op::Source;
use std::rc::Rc;

/// An object group that has no objects, so that a read of it shows what is inherited.
const EMPTY_SERIES: &str = "none";

/// Maps plain names to objects. The default is that of a file system's own tree.
#[derive(Clone, Debug, Default)]
pub struct Naming(Option<Rc<Tagged>>);

#[derive(Clone, Debug)]
struct Tagged {
    prefix: String,
    suffix: String,
    sources: Vec<Source>,
}

impl Naming {
    /// The names of a tree in its data pool.
    pub fn data(tree: &Tree) -> Naming {
        Naming::of(tree, |source| source.data_snap)
    }

    /// The names of a tree in its metadata pool.
    pub fn metadata(tree: &Tree) -> Naming {
        Naming::of(tree, |source| source.metadata_snap)
    }

    fn of(tree: &Tree, snap: impl Fn(&fs_tree::Source) -> u64) -> Naming {
        let Some(layout) = &tree.subvolume else { return Naming::default() };
        let source = |source: &fs_tree::Source| Source {
            series: namespace(source.tree),
            namespace: namespace(source.tree),
            snap: snap(source),
            end: u64::MAX,
            rollbacks: Vec::new(),
        };
        Naming(Some(Rc::new(Tagged {
            prefix: format!("{:x}.", layout.family),
            suffix: format!("{TAG_END}{}", namespace(tree.id)),
            sources: layout.sources.iter().map(source).collect(),
        })))
    }

    /// The name under which an object is stored.
    pub fn name(&self, plain: &str) -> String {
        match &self.0 {
            Some(tagged) => [&tagged.prefix, plain, &tagged.suffix].concat(),
            None => plain.into(),
        }
    }

    /// The inverse of [`name`](Self::name); `None` for an object of another tree.
    pub fn plain<'a>(&self, stored: &'a str) -> Option<&'a str> {
        match &self.0 {
            Some(tagged) => stored.strip_prefix(&tagged.prefix)?.strip_suffix(&tagged.suffix),
            None => Some(stored),
        }
    }

    pub(super) fn is_subvolume(&self) -> bool {
        self.0.is_some()
    }

    /// Whether the tree is a clone. A listing then lacks the objects that it has not changed.
    pub fn inherits(&self) -> bool {
        !self.sources().is_empty()
    }

    pub(super) fn without_sources(&self) -> Naming {
        let own = |tagged: &Tagged| Rc::new(Tagged { sources: Vec::new(), ..tagged.clone() });
        Naming(self.0.as_deref().map(own))
    }

    /// The ancestors of a clone, nearest first.
    pub fn sources(&self) -> &[Source] {
        self.0.as_ref().map_or(&[], |tagged| &tagged.sources)
    }

    /// An object with what it inherits. `pool` has the tree's namespace.
    pub fn object(&self, pool: &Pool, plain: &str) -> Object {
        self.own(pool, plain).inheriting(self.sources().to_vec())
    }

    /// An object without what it inherits.
    pub fn own(&self, pool: &Pool, plain: &str) -> Object {
        pool.object(self.name(plain))
    }

    /// Removes an object that may be read again. If an ancestor has it, an empty object stays.
    pub async fn erase(&self, pool: &Pool, plain: &str) -> Result<()> {
        if self.is_inherited(pool, plain).await? && !mutant!(InheritedShowsThrough) {
            let empty = ObjectRequest::new().truncate(0).omap_clear();
            return unless_absent(self.object(pool, plain).run(empty).await.map(drop));
        }
        unless_absent(self.own(pool, plain).remove().await)
    }

    async fn is_inherited(&self, pool: &Pool, plain: &str) -> Result<bool> {
        let Some(tagged) = self.0.as_ref().filter(|_| self.inherits()) else { return Ok(false) };
        let probe = pool.object(format!("{}{plain}{TAG_END}{EMPTY_SERIES}", tagged.prefix));
        match probe.inheriting(tagged.sources.clone()).stat().await {
            Err(error) if error.code == ErrorCode::NotFound => Ok(false),
            found => found.map(|_| true),
        }
    }
}

pub(super) fn unless_absent(result: Result<()>) -> Result<()> {
    match result {
        Err(error) if error.code == ErrorCode::NotFound => Ok(()),
        result => result,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden_names() {
        let layout = fs_tree::Layout { family: 26, ..Default::default() };
        let naming = Naming::data(&Tree { id: 31, subvolume: Some(layout), ..Tree::default() });
        assert_eq!(naming.name("2.0.0"), "1a.2.0.0\x1efs31");
        assert_eq!(naming.plain("1a.2.0.0\x1efs31"), Some("2.0.0"));
        assert_eq!(naming.plain("1a.2.0.0\x1efs3"), None);
        assert_eq!(Naming::data(&Tree::default()).name("2.0.0"), "2.0.0");
    }
}
