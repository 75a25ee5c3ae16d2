//! The functions of `librbd` that are not supported.

absent! {
    "mirroring":
        rbd_aio_mirror_image_create_snapshot rbd_aio_mirror_image_demote
        rbd_aio_mirror_image_get_global_status rbd_aio_mirror_image_get_info
        rbd_aio_mirror_image_get_mode rbd_aio_mirror_image_get_status rbd_aio_mirror_image_promote
        rbd_mirror_image_create_snapshot rbd_mirror_image_create_snapshot2 rbd_mirror_image_demote
        rbd_mirror_image_disable rbd_mirror_image_enable rbd_mirror_image_enable2
        rbd_mirror_image_get_global_status rbd_mirror_image_get_info
        rbd_mirror_image_get_info_cleanup rbd_mirror_image_get_instance_id rbd_mirror_image_get_mode
        rbd_mirror_image_get_status rbd_mirror_image_global_status_cleanup
        rbd_mirror_image_global_status_list rbd_mirror_image_global_status_list_cleanup
        rbd_mirror_image_info_list rbd_mirror_image_info_list_cleanup
        rbd_mirror_image_instance_id_list rbd_mirror_image_instance_id_list_cleanup
        rbd_mirror_image_promote rbd_mirror_image_resync rbd_mirror_image_status_list
        rbd_mirror_image_status_list_cleanup rbd_mirror_image_status_summary rbd_mirror_mode_get
        rbd_mirror_mode_set rbd_mirror_peer_add rbd_mirror_peer_bootstrap_create
        rbd_mirror_peer_bootstrap_import rbd_mirror_peer_get_attributes rbd_mirror_peer_list
        rbd_mirror_peer_list_cleanup rbd_mirror_peer_remove rbd_mirror_peer_set_attributes
        rbd_mirror_peer_set_client rbd_mirror_peer_set_cluster rbd_mirror_peer_site_add
        rbd_mirror_peer_site_get_attributes rbd_mirror_peer_site_list
        rbd_mirror_peer_site_list_cleanup rbd_mirror_peer_site_remove
        rbd_mirror_peer_site_set_attributes rbd_mirror_peer_site_set_client_name
        rbd_mirror_peer_site_set_direction rbd_mirror_peer_site_set_name
        rbd_mirror_remote_namespace_get rbd_mirror_remote_namespace_set rbd_mirror_site_name_get
        rbd_mirror_site_name_set rbd_mirror_uuid_get rbd_snap_get_mirror_namespace
        rbd_snap_mirror_namespace_cleanup;
    "migration in steps (use `nacre image mv`)":
        rbd_get_migration_source_spec rbd_migration_abort rbd_migration_abort_with_progress
        rbd_migration_commit rbd_migration_commit_with_progress rbd_migration_execute
        rbd_migration_execute_with_progress rbd_migration_prepare rbd_migration_prepare_import
        rbd_migration_status rbd_migration_status_cleanup;
    "encryption in the library (use QEMU's)":
        rbd_encryption_format rbd_encryption_load rbd_encryption_load2;
    "writes with the caller's checksum":
        rbd_aio_write_with_crc32c;
    "quiesce callbacks":
        rbd_quiesce_complete rbd_quiesce_unwatch rbd_quiesce_watch;
    "access and modification times":
        rbd_get_access_timestamp rbd_get_modify_timestamp;
    "listing removed snapshots that clones need":
        rbd_snap_get_trash_namespace rbd_snap_get_trash_namespace2 rbd_snap_trash_namespace_cleanup;
    "details of group snapshots":
        rbd_group_snap_get_info rbd_group_snap_get_info_cleanup rbd_group_snap_list2
        rbd_group_snap_list2_cleanup;
}
