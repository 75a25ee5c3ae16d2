# What people choose when they claim a volume.
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: nacre
provisioner: csi.nacre.io
parameters:
  pool: rbd
  deletion: trash # removed volumes can be restored for a day; or: now
  csi.storage.k8s.io/fstype: ext4 # or xfs, btrfs
allowVolumeExpansion: true
reclaimPolicy: Delete
volumeBindingMode: Immediate
