# Three monitors and three OSDs on the cloud's disks, one of each in every zone.
apiVersion: nacre.io/v1alpha1
kind: Cluster
metadata:
  name: nacre
  namespace: nacre
spec:
  mon:
    count: 3
    volumeClaimTemplate:
      spec:
        storageClassName: cloud-disk
        resources: {requests: {storage: 10Gi}}
  storage:
    storageClassDeviceSets:
    - name: data
      count: 3
      portable: true
      volumeClaimTemplates:
      - spec:
          storageClassName: cloud-disk
          volumeMode: Block
          resources: {requests: {storage: 30Gi}}
  toolbox:
    enabled: true
---
apiVersion: nacre.io/v1alpha1
kind: BlockPool
metadata:
  name: rbd
  namespace: nacre
spec:
  failureDomain: zone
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
allowVolumeExpansion: true
