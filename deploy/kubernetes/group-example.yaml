# Takes a VolumeSnapshot of each claim with the label app=database, all at one moment.
apiVersion: groupsnapshot.storage.k8s.io/v1
kind: VolumeGroupSnapshot
metadata:
  name: database
spec:
  volumeGroupSnapshotClassName: nacre
  source:
    selector:
      matchLabels: {app: database}
