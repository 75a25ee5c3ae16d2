# Block volumes, shared volumes and buckets in 1.5 times their size. They need three nodes with
# OSDs, and survive the loss of one.
apiVersion: ceph.rook.io/v1
kind: CephBlockPool
metadata: {name: coded, namespace: rook-ceph}
spec:
  erasureCoded: {dataChunks: 2, codingChunks: 1}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: coded-block}
provisioner: rook-ceph.rbd.csi.ceph.com
parameters: {pool: replicapool, dataPool: coded}
---
apiVersion: ceph.rook.io/v1
kind: CephFilesystem
metadata: {name: coded, namespace: rook-ceph}
spec:
  dataPools:
  - replicated: {size: 3}
  - name: files
    erasureCoded: {dataChunks: 2, codingChunks: 1}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: coded-files}
provisioner: rook-ceph.cephfs.csi.ceph.com
parameters: {fsName: coded, pool: coded-files}
---
apiVersion: ceph.rook.io/v1
kind: CephObjectStore
metadata: {name: coded, namespace: rook-ceph}
spec:
  dataPool:
    erasureCoded: {dataChunks: 2, codingChunks: 1}
  gateway: {port: 80}
