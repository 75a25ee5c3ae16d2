# Three monitors, and an OSD on EVERY blank disk of every node.
apiVersion: ceph.rook.io/v1
kind: CephCluster
metadata: {name: rook-ceph, namespace: rook-ceph}
spec:
  dataDirHostPath: /var/lib/rook
  mon: {count: 3}
  storage: {useAllNodes: true, useAllDevices: true}
  dashboard: {enabled: true, ssl: true}
  # This has no effect, and status.ignoredFields says so.
  cephVersion: {image: "quay.io/ceph/ceph:v19"}
