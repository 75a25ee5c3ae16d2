//! The object names of a tree in one pool, and what a clone's objects inherit.
//!
//! A file system's own tree uses plain names. A subvolume stores the plain name `NAME` as
//! `FAMILY.NAME 0x1e fsID`, which puts it into one PG with the same object of its ancestors.
//!
//! A clone that has changed an inherited object also stores an empty *copy marker*,
//! `FAMILY.NAME 0x1e copiedID`. The marker is the object's first source, so a lost copy reads as
//! empty and never as the ancestor's version.

mod listing;

use super::layout::namespace;
use crate::{ErrorCode, Object, ObjectRequest, Pool, Result};
use futures_util::future::join;
use nacre_admin::fs_tree::{self, Tree};
use nacre_admin::subvolume::CLONE_DEPTH_MAX;
use nacre_types::{TAG_END, mutant};
use nacre_wire::op::{SOURCES_MAX, Source};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

/// An object group that has no objects, so that a read of it shows what is inherited.
const EMPTY_SERIES: &str = "none";
/// Names that are cached as needing no new marker. With more, the cache is cleared.
const CHECKED_MAX: usize = 4096;

// Each level of a clone adds an ancestor and a marker.
const _: () = assert!(2 * CLONE_DEPTH_MAX <= SOURCES_MAX);

/// Maps plain names to objects. The default is that of a file system's own tree.
#[derive(Clone, Debug, Default)]
pub struct Naming(Option<Rc<Tagged>>);

#[derive(Debug)]
struct Tagged {
    tree: u32,
    prefix: String,
    suffix: String,
    /// The tree and snapshot ID of each ancestor, nearest first.
    ancestors: Vec<(u32, u64)>,
    /// Plain names that have their marker, or that no ancestor has.
    checked: RefCell<BTreeSet<String>>,
}

fn marker_series(tree: u32) -> String {
    format!("copied{tree}")
}

impl Tagged {
    fn in_series(&self, pool: &Pool, plain: &str, series: &str) -> Object {
        pool.object(format!("{}{plain}{TAG_END}{series}", self.prefix))
    }

    fn marker(&self, pool: &Pool, plain: &str) -> Object {
        self.in_series(pool, plain, &marker_series(self.tree))
    }

    /// Each ancestor, behind the marker of the tree that was cloned from it.
    fn sources(&self, pool: &Pool) -> Vec<Source> {
        let source = |(tree, snap), series: fn(u32) -> String| Source {
            series: series(tree),
            namespace: namespace(tree),
            snap,
            end: u64::MAX,
            rollbacks: Vec::new(),
        };
        let ancestors = self.ancestors.iter().copied();
        let clones = std::iter::once((self.tree, pool.read_snap().0)).chain(ancestors.clone());
        let level = |(clone, parent)| [source(clone, marker_series), source(parent, namespace)];
        clones.zip(ancestors).flat_map(level).collect()
    }

    async fn is_inherited(&self, pool: &Pool, plain: &str) -> Result<bool> {
        exists(self.in_series(pool, plain, EMPTY_SERIES).inheriting(self.sources(pool))).await
    }

    /// Returns whether the object has its marker now.
    async fn mark(&self, pool: &Pool, plain: &str) -> Result<bool> {
        // A request that changes nothing makes no copy, and a marker would then hide valid data.
        if !exists(self.in_series(pool, plain, &namespace(self.tree))).await? {
            return Ok(false);
        }
        let Err(error) = self.marker(pool, plain).create(true).await else { return Ok(true) };
        match error.code {
            ErrorCode::AlreadyExists => Ok(true),
            // A truncation must work in a full pool. The next change adds the marker.
            ErrorCode::NoSpace | ErrorCode::QuotaExceeded => Ok(false),
            _ => Err(error),
        }
    }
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
        Naming(Some(Rc::new(Tagged {
            tree: tree.id,
            prefix: format!("{:x}.", layout.family),
            suffix: format!("{TAG_END}{}", namespace(tree.id)),
            ancestors: layout.sources.iter().map(|source| (source.tree, snap(source))).collect(),
            checked: RefCell::default(),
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
        self.of_clone().is_some()
    }

    fn of_clone(&self) -> Option<&Tagged> {
        self.0.as_deref().filter(|tagged| !tagged.ancestors.is_empty())
    }

    /// The namespaces of a clone's ancestors, nearest first.
    pub fn ancestors(&self) -> impl Iterator<Item = String> {
        self.0.iter().flat_map(|tagged| &tagged.ancestors).map(|&(tree, _)| namespace(tree))
    }

    /// An object with what it inherits, for reading. `pool` has the tree's namespace.
    pub fn object(&self, pool: &Pool, plain: &str) -> Object {
        let sources = self.of_clone().map(|clone| clone.sources(pool));
        self.own(pool, plain).inheriting(sources.unwrap_or_default())
    }

    /// An object without what it inherits.
    pub fn own(&self, pool: &Pool, plain: &str) -> Object {
        pool.object(self.name(plain))
    }

    /// Changes an object. If it is inherited, this also waits for its copy marker.
    pub async fn change(&self, pool: &Pool, plain: &str, request: ObjectRequest) -> Result<()> {
        let object = self.object(pool, plain);
        let unchecked = self.of_clone().filter(|clone| !clone.checked.borrow().contains(plain));
        let Some(clone) = unchecked else { return object.run(request).await.map(drop) };
        let (changed, is_inherited) =
            Box::pin(join(object.run(request), clone.is_inherited(pool, plain))).await;
        changed?;
        if !is_inherited? || clone.mark(pool, plain).await? {
            let mut checked = clone.checked.borrow_mut();
            if checked.len() >= CHECKED_MAX {
                checked.clear();
            }
            checked.insert(plain.into());
        }
        Ok(())
    }

    /// Removes an object that may be read again. If an ancestor has it, an empty object stays.
    pub async fn erase(&self, pool: &Pool, plain: &str) -> Result<()> {
        if let Some(clone) = self.of_clone()
            && clone.is_inherited(pool, plain).await?
            && !mutant!(InheritedShowsThrough)
        {
            let empty = ObjectRequest::new().truncate(0).omap_clear();
            return unless_absent(self.change(pool, plain, empty).await);
        }
        unless_absent(self.own(pool, plain).remove().await)
    }

    /// Removes an object whose name is never used again, and its copy marker.
    pub async fn purge(&self, pool: &Pool, plain: &str) -> Result<()> {
        unless_absent(self.own(pool, plain).remove().await)?;
        let Some(clone) = self.of_clone() else { return Ok(()) };
        unless_absent(clone.marker(pool, plain).remove().await)
    }
}

async fn exists(object: Object) -> Result<bool> {
    match object.stat().await {
        Err(error) if error.code == ErrorCode::NotFound => Ok(false),
        found => found.map(|_| true),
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
        assert_eq!(marker_series(31), "copied31");
        assert_eq!(Naming::data(&Tree::default()).name("2.0.0"), "2.0.0");
    }
}
