//! The functions of libcephfs that Nacre does not support.

absent! {
    "NFS delegations": ceph_ll_delegation ceph_set_deleg_timeout;
    "File layouts other than the default":
        ceph_set_default_file_stripe_unit ceph_set_default_file_stripe_count
        ceph_set_default_object_size ceph_set_default_preferred_pg
        ceph_set_default_file_replication;
    "pNFS and data locality":
        ceph_get_file_stripe_address ceph_get_file_extent_osds ceph_get_osd_crush_location
        ceph_get_osd_addr ceph_localize_reads ceph_get_local_osd ceph_ll_get_stripe_osd
        ceph_ll_num_osds ceph_ll_osdaddr ceph_ll_read_block ceph_ll_write_block
        ceph_ll_commit_blocks;
    "Ceph's MDS commands and client internals":
        ceph_mds_command ceph_mds_command2 ceph_getaddrs ceph_debug_get_fd_caps
        ceph_debug_get_file_caps ceph_get_perf_counters ceph_ll_iclose;
    "Differences between file system snapshots":
        ceph_open_snapdiff ceph_readdir_snapdiff ceph_close_snapdiff ceph_file_blockdiff_init
        ceph_file_blockdiff ceph_file_blockdiff_finish ceph_free_file_blockdiff_buffer;
    "Nonblocking fsync of an inode": ceph_ll_nonblocking_fsync;
    "fscrypt":
        ceph_add_fscrypt_key ceph_remove_fscrypt_key ceph_get_fscrypt_key_status
        ceph_set_fscrypt_policy_v2 ceph_get_fscrypt_policy_v2 ceph_is_encrypted
        ceph_ll_set_fscrypt_policy_v2 ceph_ll_get_fscrypt_policy_v2 ceph_ll_is_encrypted
        ceph_fcopyfile;
}
