# A pool with three replicas, and a storage class for XFS volumes in it.
apiVersion: ceph.rook.io/v1
kind: CephBlockPool
metadata: {name: replicapool, namespace: rook-ceph}
spec:
  replicated: {size: 3}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: rook-ceph-block}
provisioner: rook-ceph.rbd.csi.ceph.com
parameters:
  pool: replicapool
  csi.storage.k8s.io/fstype: xfs
allowVolumeExpansion: true
