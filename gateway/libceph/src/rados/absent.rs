//! The functions of librados that Nacre does not support.

use super::steps::{Op, add};
use crate::pointers::Ptr;
use nacre_ceph::{Error, Result};

absent! {
    "pool snapshots":
        rados_ioctx_snap_create rados_ioctx_snap_remove rados_ioctx_snap_rollback rados_rollback
        rados_ioctx_snap_list rados_ioctx_snap_lookup rados_ioctx_snap_get_name
        rados_ioctx_snap_get_stamp;
    "object classes": rados_exec rados_aio_exec;
    "checksums computed by OSDs": rados_checksum;
    "cache tiers": rados_cache_pin rados_cache_unpin;
    "metadata of a pool's applications":
        rados_application_metadata_get rados_application_metadata_set
        rados_application_metadata_remove rados_application_metadata_list;
    "the service map": rados_service_register rados_service_update_status;
    "subscribing to the cluster log": rados_monitor_log rados_monitor_log2;
    "commands to a single daemon or PG": rados_ping_monitor;
    "Ceph's release numbers": rados_get_min_compatible_osd rados_get_min_compatible_client;
    "calls that Ceph has deprecated":
        rados_pool_create_with_auid rados_pool_create_with_all rados_ioctx_pool_set_auid
        rados_ioctx_pool_get_auid rados_objects_list_open rados_objects_list_next
        rados_objects_list_close rados_watch rados_unwatch rados_notify
        rados_tmap_get rados_tmap_put rados_tmap_update;
    "tracing with Blkin": rados_aio_read_traced rados_aio_write_traced;
}

/// Makes the whole operation fail when it is run.
fn refuse(op: Op, feature: &str) -> Result<()> {
    add(op, Err(Error::unsupported(format!("not supported: {feature}"))), Ptr::NULL)
}

export!(
    fn rados_write_op_exec(op: Op) {
        refuse(op, "object classes")
    }

    fn rados_read_op_exec(op: Op) {
        refuse(op, "object classes")
    }

    fn rados_read_op_exec_user_buf(op: Op) {
        refuse(op, "object classes")
    }

    fn rados_read_op_checksum(op: Op) {
        refuse(op, "checksums computed by OSDs")
    }

    // No program has the handle that these two take.
    fn rados_objects_list_get_pg_hash_position() -> u32 {
        Err(libc::ENOTSUP.into())
    }

    fn rados_objects_list_seek() -> u32 {
        Err(libc::ENOTSUP.into())
    }
);
