# A block volume. For a shared one, use the class csi-cephfs and ReadWriteMany.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: disk-1
spec:
  storageClassName: rook-ceph-block
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 20Gi}
