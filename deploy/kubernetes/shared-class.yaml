# Shared volumes, which pods on any number of nodes write: see docs/guide/shared-volumes.md.
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: nacre-shared
provisioner: csi.nacre.io
parameters:
  fsName: files # each volume is a subvolume of this file system
  deletion: trash # removed volumes can be restored for a day; or: now
allowVolumeExpansion: true
reclaimPolicy: Delete
volumeBindingMode: Immediate
