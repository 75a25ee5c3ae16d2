# A pool with three replicas, and a storage class for block volumes in it.
apiVersion: nacre.io/v1alpha1
kind: BlockPool
metadata:
  name: rbd
  namespace: nacre
spec:
  replicated:
    size: 3
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: nacre
provisioner: csi.nacre.io
parameters:
  pool: rbd
  csi.storage.k8s.io/fstype: ext4 # or xfs, btrfs
allowVolumeExpansion: true
