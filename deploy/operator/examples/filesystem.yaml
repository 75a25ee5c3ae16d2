# A file system, and a storage class for volumes that pods on several nodes share.
apiVersion: nacre.io/v1alpha1
kind: Filesystem
metadata:
  name: files
  namespace: nacre
spec:
  metadataPool:
    replicated: {size: 3}
  dataPools:
  - replicated: {size: 3}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: nacre-shared
provisioner: csi.nacre.io
parameters:
  fsName: files
allowVolumeExpansion: true
