# A file system with three replicas of its metadata and data.
apiVersion: ceph.rook.io/v1
kind: CephFilesystem
metadata: {name: myfs, namespace: rook-ceph}
spec:
  metadataPool:
    replicated: {size: 3}
  dataPools:
  - replicated: {size: 3}
