# A storage class for volumes that pods on several nodes share.
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: csi-cephfs}
provisioner: rook-ceph.cephfs.csi.ceph.com
parameters:
  fsName: myfs
allowVolumeExpansion: true
