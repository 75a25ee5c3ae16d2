# Run with `promtool test rules`. Each case lists all alerts that fire after 20 minutes.
rule_files: [nacre-rules.yml]
tests:
  - name: a healthy cluster that moves data
    interval: 1m
    input_series:
      - {series: 'up{job="nacre"}', values: '1x20'}
      - {series: 'nacre_mon_has_leader', values: '1x20'}
      - {series: 'ceph_health_status', values: '0x20'}
      - {series: 'ceph_health_detail{name="OSD_FULL"}', values: '0x20'}
      - {series: 'nacre_daemon_up', values: '1x20'}
      - {series: 'ceph_health_detail{name="OBJECT_MISPLACED"}', values: '1x20'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: []

  - name: no target was ever discovered
    interval: 1m
    input_series: []
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="NacreUnreachable"}', value: 1}

  - name: one of two clusters is unreachable
    interval: 1m
    input_series:
      - {series: 'up{job="nacre",cluster="a"}', values: '1x20'}
      - {series: 'up{job="nacre-b",cluster="b"}', values: '0x20'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="NacreUnreachable"}', value: 1}

  - name: a lost quorum
    interval: 1m
    input_series:
      - {series: 'up{job="nacre"}', values: '1x20'}
      - {series: 'nacre_mon_has_leader', values: '1x5 0x14'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="NacreQuorumLost"}', value: 1}

  - name: a late backup
    interval: 1m
    input_series:
      - {series: 'up{job="nacre"}', values: '1x20'}
      - {series: 'ceph_health_detail{name="BACKUP_LATE"}', values: '1x20'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="NacreSecondCopyStale"}', value: 1}

  - name: an election
    interval: 1m
    input_series:
      - {series: 'up{job="nacre"}', values: '1x20'}
      - {series: 'nacre_mon_has_leader', values: '1x19 0'}
      - {series: 'ceph_health_status', values: '0x20'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: []

  - name: only followers are reachable
    interval: 1m
    input_series:
      - {series: 'up{job="nacre"}', values: '1x20'}
      - {series: 'nacre_mon_has_leader', values: '1x20'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="NacreClusterMetricsMissing"}', value: 1}

  - name: a dead host and a full pool
    interval: 1m
    input_series:
      - {series: 'up{job="nacre"}', values: '1x20'}
      - {series: 'ceph_osd_up{ceph_daemon="osd.1"}', values: '0x20'}
      - {series: 'ceph_osd_metadata{ceph_daemon="osd.1",hostname="h1"}', values: '1x20'}
      - {series: 'nacre_pool_full{pool_id="1"}', values: '1x20'}
      - {series: 'ceph_pool_metadata{pool_id="1",name="rbd"}', values: '1x20'}
      - {series: 'ceph_mon_quorum_status', values: '0x20'}
      - {series: 'ceph_health_detail{name="MON_DOWN"}', values: '1x20'}
      - {series: 'ceph_health_detail{name="OSD_DOWN"}', values: '1x20'}
      - {series: 'ceph_health_detail{name="OSD_HOST_DOWN"}', values: '1x20'}
      - {series: 'ceph_health_detail{name="POOL_FULL"}', values: '1x20'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="NacreMonitorDown"}', value: 1}
          - {labels: '{alertname="NacreOSDDown"}', value: 1}
          - {labels: '{alertname="NacreHostDown"}', value: 1}
          - {labels: '{alertname="NacrePoolFull"}', value: 1}

  - name: muted checks
    interval: 1m
    input_series:
      - {series: 'up{job="nacre"}', values: '1x20'}
      - {series: 'ceph_osd_up{ceph_daemon="osd.1"}', values: '0x20'}
      - {series: 'ceph_osd_metadata{ceph_daemon="osd.1",hostname="h1"}', values: '1x20'}
      - {series: 'nacre_pool_full{pool_id="1"}', values: '1x20'}
      - {series: 'ceph_pool_metadata{pool_id="1",name="rbd"}', values: '1x20'}
      - {series: 'ceph_health_detail{name="SLOW_OPS"}', values: '1x20'}
      - {series: 'nacre_health_muted{name="OSD_DOWN"}', values: '1x20'}
      - {series: 'nacre_health_muted{name="POOL_FULL"}', values: '1x20'}
      - {series: 'nacre_health_muted{name="SLOW_OPS"}', values: '1x20'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: []

  - name: a dead OSD that is marked out
    interval: 1m
    input_series:
      - {series: 'up{job="nacre"}', values: '1x20'}
      - {series: 'ceph_osd_up{ceph_daemon="osd.1"}', values: '0x20'}
      - {series: 'ceph_osd_in{ceph_daemon="osd.1"}', values: '1x10 0x9'}
      - {series: 'ceph_osd_metadata{ceph_daemon="osd.1",hostname="h1"}', values: '1x20'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="NacreOSDDownAndOut"}', value: 1}

  - name: a failing disk
    interval: 1m
    input_series:
      - {series: 'up{job="nacre"}', values: '1x20'}
      - {series: 'ceph_health_detail{name="OSD_SCRUB_ERRORS"}', values: '1x20'}
      - {series: 'ceph_health_detail{name="PG_DAMAGED"}', values: '1x20'}
      - {series: 'ceph_health_detail{name="OSD_TOO_MANY_REPAIRS"}', values: '1x20'}
      - {series: 'ceph_health_detail{name="SLOW_OPS"}', values: '1x20'}
      - {series: 'ceph_health_detail{name="OBJECT_UNFOUND"}', values: '1x20'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="NacreScrubErrors"}', value: 1}
          - {labels: '{alertname="NacreDiskFailing"}', value: 1}
          - {labels: '{alertname="NacreSlowOps"}', value: 1}
          - {labels: '{alertname="NacreDataUnavailable"}', value: 1}

  - name: full OSDs
    interval: 1m
    input_series:
      - {series: 'up{job="nacre"}', values: '1x20'}
      - {series: 'ceph_health_detail{name="OSD_FULL"}', values: '1x20'}
      - {series: 'ceph_health_detail{name="OSD_NEARFULL"}', values: '1x20'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="NacreOSDFull"}', value: 1}
          - {labels: '{alertname="NacreNearFull"}', value: 1}

  - name: a crashed metadata server
    interval: 1m
    input_series:
      - {series: 'up{job="nacre"}', values: '1x20'}
      - {series: 'ceph_health_detail{name="MDS_ALL_DOWN"}', values: '1x20'}
      - {series: 'ceph_health_detail{name="FS_DATA_LOST"}', values: '1x20'}
      - {series: 'ceph_health_detail{name="RECENT_CRASH"}', values: '1x20'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="NacreFileSystemDown"}', value: 1}
          - {labels: '{alertname="NacreFileDataLost"}', value: 1}
          - {labels: '{alertname="NacreDaemonCrashed"}', value: 1}

  - name: a check without an alert of its own
    interval: 1m
    input_series:
      - {series: 'up{job="nacre"}', values: '1x20'}
      - {series: 'ceph_health_detail{name="CERT_EXPIRES"}', values: '1x20'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="NacreHealthCheck"}', value: 1}

  - name: gateways
    interval: 1m
    input_series:
      - {series: 'up{job="nacre"}', values: '1x20'}
      - {series: 'nacre_daemon_up', values: '0x20'}
      - {series: 'nacre_node_devices{state="lost"}', values: '1x20'}
      - {series: 'ceph_rgw_req{ceph_daemon="rgw.a"}', values: '0+100x20'}
      - {series: 'nacre_s3_request_errors_total{ceph_daemon="rgw.a"}', values: '0+6x20'}
      - {series: 'ceph_rgw_req{ceph_daemon="rgw.b"}', values: '0+100x20'}
      - {series: 'nacre_s3_request_errors_total{ceph_daemon="rgw.b"}', values: '0+4x20'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="NacreDaemonSilent"}', value: 1}
          - {labels: '{alertname="NacreDeviceLost"}', value: 1}
          - {labels: '{alertname="NacreS3Errors"}', value: 1}
