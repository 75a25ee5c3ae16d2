# Snapshots of several block volumes at one moment. Needs the group snapshot CRDs, and the feature
# gate CSIVolumeGroupSnapshot in the snapshot controller. Without the operator, also run:
#
#   kubectl --namespace nacre set env deployment/controller -c snapshotter GROUP_SNAPSHOTS=true
apiVersion: groupsnapshot.storage.k8s.io/v1
kind: VolumeGroupSnapshotClass
metadata:
  name: nacre
driver: csi.nacre.io
deletionPolicy: Delete
