//! Buffered data on a pool that has reached its quota.

use super::{A, Lab, MON, SECOND, Verdict, same};
use crate::run::ask;
use nacre_admin::pool::SetQuota;
use nacre_client::fs::Errno;
use nacre_wire::errno::ENOSPC;

pub(super) fn set_quota(lab: &mut Lab, val: u64) -> Verdict {
    let quota = SetQuota { pool: "files.data".into(), field: "max_bytes".into(), val };
    ask(&mut lab.cluster, quota)?;
    lab.cluster.run_for(10 * SECOND);
    Ok(())
}

/// A write that was accepted and then refused by the OSDs fails `fsync`, stays readable, and
/// reaches the other mount once there is space.
pub fn refused_write_is_kept(print: bool) -> Verdict {
    let mut lab = Lab::new(print)?;
    let file = lab.file;
    lab.call(A, async move |files| {
        files.open_node(file).await?;
        files.write(file, 0, b"old", false).await?;
        files.sync(file, false).await
    })?;
    // A does not learn that the pool is full.
    lab.cut(&[A], &[MON]);
    set_quota(&mut lab, 1)?;
    let synced = lab.call(A, async move |files| {
        files.write(file, 0, b"new", false).await?;
        Ok(files.sync(file, false).await)
    })?;
    same("the result of fsync on a full pool", synced, Err(Errno(ENOSPC)))?;
    lab.cluster.world.heal_network();
    let other = lab.read();
    lab.cluster.run_for(5 * SECOND);
    let own = lab.call(A, async move |files| files.read(file, 0, 3).await)?;
    same("refused data, read by its writer,", &own[..], b"new")?;
    set_quota(&mut lab, 0)?;
    same("refused data, read by another mount,", &lab.wait(&other)?[..], b"new")?;
    lab.call(A, async move |files| files.sync(file, false).await)
}
