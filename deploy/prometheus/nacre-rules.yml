# Alert and recording rules for Nacre. See docs/operations/monitoring.md.
groups:
  # Ceph's dashboards use these names, whose abbreviated units `promtool check metrics` rejects.
  - name: nacre-ceph-names
    rules:
      - record: ceph_osd_commit_latency_ms
        expr: nacre_osd_commit_latency_seconds * 1000
      # A write is readable as soon as it is durable.
      - record: ceph_osd_apply_latency_ms
        expr: nacre_osd_commit_latency_seconds * 1000
      - record: ceph_rgw_get_b
        expr: nacre_s3_get_bytes_total
      - record: ceph_rgw_put_b
        expr: nacre_s3_put_bytes_total

  - name: nacre
    rules:
      # Health checks that fail and are not muted.
      - record: nacre:health_failing
        expr: >-
          max by (cluster, name) (ceph_health_detail) == 1
          unless on (cluster, name) nacre_health_muted

      - alert: NacreUnreachable
        expr: max by (cluster) (up{job=~"nacre.*"}) == 0 or absent(up{job=~"nacre.*"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus cannot scrape any monitor"
          description: >-
            Run `nacre status`. If that works, read the error on the targets page of Prometheus;
            `nacre prometheus config` replaces a revoked token.

      - alert: NacreQuorumLost
        expr: max by (cluster) (nacre_mon_has_leader) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "The monitors have no quorum"
          description: >-
            No failover happens, and no new client can connect. Run `nacre explain mon`, then `nacre
            host start` on the hosts of the monitors that are down.

      - alert: NacreClusterMetricsMissing
        expr: max by (cluster) (nacre_mon_has_leader) == 1 unless on (cluster) ceph_health_status
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus cannot scrape the leading monitor"
          description: >-
            Most other alerts cannot fire. `nacre mon stat` names the leader: open its TCP port to
            Prometheus, or upgrade it.

      - alert: NacreMonitorDown
        expr: >-
          ceph_mon_quorum_status == 0
          unless on (cluster) nacre_health_muted{name="MON_DOWN"}
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.ceph_daemon }} is not in the quorum"
          description: >-
            Run `nacre health detail`, then `nacre host start` on its host.

      - alert: NacreOSDDown
        expr: >-
          (ceph_osd_up == 0) * on (cluster, ceph_daemon) group_left (hostname)
          topk by (cluster, ceph_daemon) (1, ceph_osd_metadata)
          unless on (cluster, ceph_daemon) ceph_osd_in == 0
          unless on (cluster) nacre_health_muted{name="OSD_DOWN"}
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.ceph_daemon }} on {{ $labels.hostname }} is down"
          description: >-
            Run `nacre explain osd {{ $labels.ceph_daemon }}`. If its disk has failed, run `nacre
            osd rm {{ $labels.ceph_daemon }}`.

      # Health ignores such an OSD once its data has moved, so there is no check to mute.
      - alert: NacreOSDDownAndOut
        expr: ceph_osd_up == 0 and on (cluster, ceph_daemon) ceph_osd_in == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.ceph_daemon }} is down and out"
          description: >-
            Start it, or run `nacre osd rm {{ $labels.ceph_daemon }}`. Until then, silence this alert
            in Alertmanager: `nacre health mute` does not apply.

      - alert: NacreHostDown
        expr: nacre:health_failing{name="OSD_HOST_DOWN"}
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "All OSDs of a host are down"
          description: >-
            `nacre osd tree` names the host. Run `nacre host start` there.

      - alert: NacreDiskFailing
        expr: nacre:health_failing{name="OSD_TOO_MANY_REPAIRS"}
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A disk keeps returning damaged data"
          description: >-
            `nacre health detail` names the OSD and the steps to replace its disk.

      - alert: NacreNearFull
        expr: nacre:health_failing{name=~"OSD_NEARFULL|OSD_BACKFILLFULL|POOL_NEAR_FULL"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Space is running out ({{ $labels.name }})"
          description: >-
            Run `nacre df` and `nacre osd df`. Delete data, add OSDs, or raise the quota.

      - alert: NacreOSDFull
        expr: nacre:health_failing{name="OSD_FULL"}
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "An OSD is full, and all pools refuse writes"
          description: >-
            Run `nacre osd df`. Delete data, add OSDs, or move PGs away with `nacre osd reweight`.

      - alert: NacrePoolFull
        expr: >-
          (nacre_pool_full == 1) * on (cluster, pool_id) group_left (name)
          topk by (cluster, pool_id) (1, ceph_pool_metadata)
          unless on (cluster) nacre_health_muted{name="POOL_FULL"}
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Pool {{ $labels.name }} has reached its quota, and refuses writes"
          description: >-
            Delete data, or run `nacre pool set {{ $labels.name }} quota_max_bytes SIZE` (or
            quota_max_objects).

      - alert: NacreDataUnavailable
        expr: nacre:health_failing{name=~"PG_AVAILABILITY|OBJECT_UNFOUND"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "I/O to some data is blocked ({{ $labels.name }})"
          description: >-
            `nacre health detail` names the PGs. Run `nacre explain pg PG`.

      - alert: NacreScrubErrors
        expr: max by (cluster) (nacre:health_failing{name=~"OSD_SCRUB_ERRORS|PG_DAMAGED"})
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "A scrub found damaged replicas"
          description: >-
            `nacre health detail` names the PGs. Run `nacre pg repair PG` for each.

      - alert: NacreSlowOps
        expr: nacre:health_failing{name="SLOW_OPS"}
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Requests are stuck"
          description: >-
            Run `nacre explain op`. One slow disk is the usual cause.

      - alert: NacreFileSystemDown
        expr: nacre:health_failing{name=~"MDS_ALL_DOWN|FS_FAILED"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A file system is not served, and its mounts wait"
          description: >-
            Run `nacre fs status` and `nacre health detail`.

      - alert: NacreFileDataLost
        expr: nacre:health_failing{name="FS_DATA_LOST"}
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "A mount lost buffered data"
          description: >-
            Check the files that `nacre health detail` names, then run `nacre fs client
            clear-losses`.

      - alert: NacreDaemonCrashed
        expr: nacre:health_failing{name="RECENT_CRASH"}
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "A daemon has crashed"
          description: >-
            Run `nacre crash ls`, `nacre crash show ID`, then `nacre crash archive ID`.

      # Every check without an alert of its own. Moving data needs no action.
      - alert: NacreHealthCheck
        expr: >-
          nacre:health_failing{name!="OBJECT_MISPLACED",
          name!~"MON_DOWN|OSD_DOWN|OSD_HOST_DOWN|OSD_FULL|OSD_NEARFULL|OSD_BACKFILLFULL",
          name!~"POOL_FULL|POOL_NEAR_FULL|PG_AVAILABILITY|OBJECT_UNFOUND|OSD_SCRUB_ERRORS",
          name!~"PG_DAMAGED|SLOW_OPS|MDS_ALL_DOWN|FS_FAILED|FS_DATA_LOST|RECENT_CRASH",
          name!~"OSD_TOO_MANY_REPAIRS|BACKUP_LATE|MIRROR_LAGGING|MIRROR_SPLIT_BRAIN"}
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The health check {{ $labels.name }} fails"
          description: >-
            `nacre health detail` shows the cause and the fix.

      - alert: NacreSecondCopyStale
        expr: nacre:health_failing{name=~"BACKUP_LATE|MIRROR_LAGGING|MIRROR_SPLIT_BRAIN"}
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "A backup or mirror is out of date: {{ $labels.name }}"
          description: >-
            Recent changes exist only in one cluster. `nacre job ls` shows the cause.

      - alert: NacreDaemonSilent
        expr: nacre_daemon_up == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.ceph_daemon }} has stopped reporting metrics"
          description: >-
            It has died, or is cut off from the monitors. Read its log, and run `nacre check` on its
            host.

      - alert: NacreS3Errors
        expr: >-
          sum by (cluster, ceph_daemon) (rate(nacre_s3_request_errors_total[5m]))
          / sum by (cluster, ceph_daemon) (rate(ceph_rgw_req[5m])) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.ceph_daemon }} fails more than 5 % of its requests"
          description: >-
            Run `nacre health detail`, and read the gateway's log.

      - alert: NacreDeviceLost
        expr: nacre_node_devices{state="lost"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A mapped image on {{ $labels.ceph_daemon }} fails all I/O"
          description: >-
            Run `nacre image showmapped` on that host. Unmap the image, and map it again.
