//! Creates files from nodes. It works by inode, so a symbolic link in a backup is never followed.

use super::{Budget, FILES_AT_ONCE, boxed, os, shown};
use crate::repository::data_runs;
use crate::session::Session;
use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use nacre_client::fs::layout::SNAP_DIR_NAME;
use nacre_client::fs::{Changes, Errno, FileSystem, NewNode, When};
use nacre_restic::{Id, Node, Quota};
use nacre_wire::errno::EAGAIN;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::OnceCell;

pub struct Writer<'a> {
    session: &'a Session,
    files: &'a FileSystem,
    /// The new inode of each file that has several names.
    links: RefCell<BTreeMap<u64, Rc<OnceCell<u64>>>>,
    /// The directories that wait for [`Writer::set_quotas`].
    quotas: RefCell<Vec<(u64, Quota)>>,
}

/// The entries to create. An old file system can have a real `.snap`, but no mount can create one.
pub async fn load_directory(session: &Session, tree: Id) -> Result<Vec<Node>> {
    let mut nodes = session.repository.load_tree(tree).await?;
    if let Some(position) = nodes.iter().position(|node| node.name == SNAP_DIR_NAME) {
        let mut name = SNAP_DIR_NAME.to_vec();
        while nodes.iter().any(|node| node.name == name) {
            name.push(b'_');
        }
        session.note(format!("an entry named '.snap' is restored as '{}'", name.escape_ascii()));
        nodes[position].name = name;
    }
    Ok(nodes)
}

impl<'a> Writer<'a> {
    pub fn new(session: &'a Session, files: &'a FileSystem) -> Writer<'a> {
        Writer { session, files, links: RefCell::default(), quotas: RefCell::default() }
    }

    pub fn fill(
        &self,
        parent: u64,
        nodes: Vec<Node>,
        budget: Budget,
    ) -> LocalBoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let (folders, others): (Vec<_>, Vec<_>) =
                nodes.iter().partition(|node| node.subtree.is_some());
            let inner = budget.divide(folders.len())?;
            for (group, width) in [(others, FILES_AT_ONCE), (folders, budget.width)] {
                let add = |node| Box::pin(self.add(parent, node, inner));
                stream::iter(group).map(Ok).try_for_each_concurrent(width, add).await?;
            }
            Ok(())
        })
    }

    /// Creates a regular file that has no name until it is whole.
    pub async fn add_whole(&self, parent: u64, name: &Bytes, node: &Node) -> Result<()> {
        let new = NewNode { mode: node.unix_mode()?, ..NewNode::default() };
        let ino = os(self.files.create_unnamed(parent, new).await)?.ino;
        let work = async {
            self.drop_inherited_acls(ino).await?;
            self.content(ino, node).await?;
            self.describe(ino, node).await?;
            os(self.files.sync_all().await)?;
            os(self.files.link(ino, parent, name).await)
        };
        let result = work.await;
        self.files.release(ino);
        result.map(drop)
    }

    pub async fn drop_inherited_acls(&self, ino: u64) -> Result<()> {
        for (name, _) in os(self.files.xattrs(ino).await)? {
            os(self.files.set_xattr(ino, &name, None, 0).await)?;
        }
        Ok(())
    }

    async fn add(&self, parent: u64, node: &Node, budget: Budget) -> Result<()> {
        ensure!(Node::is_valid_name(&node.name), "the backup has a bad name {}", shown(&node.name));
        let first = match node.links > 1 && node.subtree.is_none() {
            true => self.links.borrow_mut().entry(node.inode).or_default().clone(),
            false => Rc::default(),
        };
        let (name, mut is_link) = (Bytes::from(node.name.clone()), true);
        let ino = first.get_or_try_init(|| {
            is_link = false;
            Box::pin(self.create(parent, &name, node, budget))
        });
        let ino = *ino.await.with_context(|| shown(&name))?;
        if is_link {
            os(boxed(|| self.files.link(ino, parent, &name)).await)?;
        }
        Ok(())
    }

    async fn create(&self, parent: u64, name: &Bytes, node: &Node, budget: Budget) -> Result<u64> {
        let (mode, rdev, target) =
            (node.unix_mode()?, node.device.try_into()?, node.target().to_vec());
        let new = NewNode { mode, uid: node.uid, gid: node.gid, rdev, target: target.into() };
        self.files.until_inodes_fit().await;
        let inode = match node.is_file() {
            true => os(boxed(|| self.files.create(parent, name, new, true)).await)?,
            false => os(boxed(|| self.files.make(parent, name, new)).await)?,
        };
        if node.is_file() {
            let written = boxed(|| self.content(inode.ino, node)).await;
            self.files.release(inode.ino);
            written?;
        } else if let Some(tree) = node.subtree {
            let nodes = boxed(|| load_directory(self.session, tree)).await?;
            self.fill(inode.ino, nodes, budget).await?;
        }
        boxed(|| self.describe(inode.ino, node)).await.map(|()| inode.ino)
    }

    async fn content(&self, ino: u64, node: &Node) -> Result<()> {
        let write = async |offset, bytes: Bytes| {
            for (at, run) in data_runs(offset, &bytes) {
                os(self.files.write(ino, at, &run, false).await)?;
            }
            Ok(())
        };
        self.session.repository.load_chunks(node, None, write).await?;
        if os(self.files.attributes(ino).await)?.size < node.size {
            os(self.files.grow(ino, node.size).await)?;
        }
        os(self.files.sync_for_close(ino).await)
    }

    /// This comes after a directory's entries, which must not inherit its ACL or change its time.
    pub async fn describe(&self, ino: u64, node: &Node) -> Result<()> {
        let changes = Changes {
            mode: node.target().is_empty().then_some(node.unix_mode()? & 0o7777),
            uid: Some(node.uid),
            gid: Some(node.gid),
            atime: Some(When::At(node.atime)),
            mtime: Some(When::At(node.mtime)),
        };
        os(self.files.change(ino, changes).await)?;
        for attribute in &node.extended_attributes {
            let [name, value] = [attribute.name(), &attribute.value].map(Bytes::copy_from_slice);
            os(self.files.set_xattr(ino, &name, Some(value), 0).await)?;
        }
        if node.nacre_quota != Quota::default() {
            self.quotas.borrow_mut().push((ino, node.nacre_quota));
        }
        Ok(())
    }

    /// This comes after all entries, because no hard link can be created across a quota.
    pub async fn set_quotas(&self) -> Result<()> {
        for (ino, quota) in self.quotas.take() {
            self.set_quota(ino, quota).await?;
        }
        Ok(())
    }

    async fn set_quota(&self, ino: u64, Quota { bytes, files }: Quota) -> Result<()> {
        loop {
            match self.files.set_quota(ino, Some(bytes), Some(files)).await {
                // The server is still counting the tree.
                Err(Errno(EAGAIN)) => tokio::time::sleep(Duration::from_millis(200)).await,
                result => return os(result),
            }
        }
    }
}
