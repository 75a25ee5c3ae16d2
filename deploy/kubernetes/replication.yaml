# Mirrors the claim "data". See docs/operations/kubernetes-copies.md.
apiVersion: replication.storage.openshift.io/v1alpha1
kind: VolumeReplicationClass
metadata: {name: nacre}
spec:
  provisioner: csi.nacre.io
  parameters:
    schedulingInterval: 1m
    # The sidecar needs a Secret. The operator creates this empty one.
    replication.storage.openshift.io/replication-secret-name: nacre-csi-replication
    replication.storage.openshift.io/replication-secret-namespace: nacre
---
apiVersion: replication.storage.openshift.io/v1alpha1
kind: VolumeReplication
metadata: {name: data}
spec:
  volumeReplicationClass: nacre
  replicationState: primary
  autoResync: false
  dataSource: {kind: PersistentVolumeClaim, name: data}
