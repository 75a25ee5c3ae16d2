//! The functions of librados that Nacre does not support.

absent! {
    "objects":
        rados_aio_append rados_aio_cancel rados_aio_cmpext rados_aio_create_completion
        rados_aio_create_completion2 rados_aio_exec rados_aio_flush rados_aio_flush_async
        rados_aio_get_return_value rados_aio_get_version rados_aio_getxattr rados_aio_getxattrs
        rados_aio_ioctx_selfmanaged_snap_create rados_aio_ioctx_selfmanaged_snap_remove
        rados_aio_is_complete rados_aio_is_complete_and_cb rados_aio_is_safe
        rados_aio_is_safe_and_cb rados_aio_notify rados_aio_read rados_aio_read_op_operate
        rados_aio_release rados_aio_remove rados_aio_rmxattr rados_aio_setxattr rados_aio_stat
        rados_aio_stat2 rados_aio_unlock rados_aio_unwatch rados_aio_wait_for_complete
        rados_aio_wait_for_complete_and_cb rados_aio_wait_for_safe
        rados_aio_wait_for_safe_and_cb rados_aio_watch rados_aio_watch2 rados_aio_watch_flush
        rados_aio_write rados_aio_write_full rados_aio_write_op_operate
        rados_aio_write_op_operate2 rados_aio_writesame rados_append
        rados_application_metadata_get rados_application_metadata_list
        rados_application_metadata_remove rados_application_metadata_set rados_break_lock
        rados_cache_pin rados_cache_unpin rados_checksum rados_cmpext rados_create_read_op
        rados_create_write_op rados_decode_notify_response rados_exec
        rados_free_notify_response rados_get_last_version rados_get_min_compatible_client
        rados_get_min_compatible_osd rados_getxattr rados_getxattrs rados_getxattrs_end
        rados_getxattrs_next rados_ioctx_locator_set_key rados_ioctx_pool_get_auid
        rados_ioctx_pool_set_auid rados_ioctx_selfmanaged_snap_create
        rados_ioctx_selfmanaged_snap_remove rados_ioctx_selfmanaged_snap_rollback
        rados_ioctx_selfmanaged_snap_set_write_ctx rados_ioctx_snap_create
        rados_ioctx_snap_get_name rados_ioctx_snap_get_stamp rados_ioctx_snap_list
        rados_ioctx_snap_lookup rados_ioctx_snap_remove rados_ioctx_snap_rollback
        rados_ioctx_snap_set_read rados_list_lockers rados_lock_exclusive rados_lock_shared
        rados_mgr_command rados_mgr_command_target rados_mon_command rados_mon_command_target
        rados_monitor_log rados_monitor_log2 rados_nobjects_list_close
        rados_nobjects_list_get_cursor rados_nobjects_list_get_pg_hash_position
        rados_nobjects_list_next rados_nobjects_list_next2 rados_nobjects_list_open
        rados_nobjects_list_seek rados_nobjects_list_seek_cursor rados_notify rados_notify2
        rados_notify_ack rados_object_list rados_object_list_begin rados_object_list_cursor_cmp
        rados_object_list_cursor_free rados_object_list_end rados_object_list_free
        rados_object_list_is_end rados_object_list_slice rados_objects_list_close
        rados_objects_list_get_pg_hash_position rados_objects_list_next rados_objects_list_open
        rados_objects_list_seek rados_omap_get_end rados_omap_get_next rados_omap_get_next2
        rados_omap_iter_size rados_osd_command rados_pg_command rados_ping_monitor
        rados_pool_create_with_all rados_pool_create_with_auid rados_read
        rados_read_op_assert_exists rados_read_op_assert_version rados_read_op_checksum
        rados_read_op_cmpext rados_read_op_cmpxattr rados_read_op_exec
        rados_read_op_exec_user_buf rados_read_op_getxattrs rados_read_op_omap_cmp
        rados_read_op_omap_cmp2 rados_read_op_omap_get_keys rados_read_op_omap_get_keys2
        rados_read_op_omap_get_vals rados_read_op_omap_get_vals2
        rados_read_op_omap_get_vals_by_keys rados_read_op_omap_get_vals_by_keys2
        rados_read_op_operate rados_read_op_read rados_read_op_set_flags rados_read_op_stat
        rados_read_op_stat2 rados_release_read_op rados_release_write_op rados_remove
        rados_rmxattr rados_rollback rados_service_register rados_service_update_status
        rados_set_alloc_hint rados_set_alloc_hint2 rados_set_osdmap_full_try
        rados_set_pool_full_try rados_setxattr rados_stat rados_stat2 rados_tmap_get
        rados_tmap_put rados_tmap_update rados_trunc rados_unlock rados_unset_osdmap_full_try
        rados_unset_pool_full_try rados_unwatch rados_unwatch2 rados_watch rados_watch2
        rados_watch3 rados_watch_check rados_watch_flush rados_write rados_write_full
        rados_write_op_append rados_write_op_assert_exists rados_write_op_assert_version
        rados_write_op_cmpext rados_write_op_cmpxattr rados_write_op_create rados_write_op_exec
        rados_write_op_omap_clear rados_write_op_omap_cmp rados_write_op_omap_cmp2
        rados_write_op_omap_rm_keys rados_write_op_omap_rm_keys2 rados_write_op_omap_rm_range2
        rados_write_op_omap_set rados_write_op_omap_set2 rados_write_op_operate
        rados_write_op_operate2 rados_write_op_remove rados_write_op_rmxattr
        rados_write_op_set_alloc_hint rados_write_op_set_alloc_hint2 rados_write_op_set_flags
        rados_write_op_setxattr rados_write_op_truncate rados_write_op_write
        rados_write_op_write_full rados_write_op_writesame rados_write_op_zero rados_writesame;
}
