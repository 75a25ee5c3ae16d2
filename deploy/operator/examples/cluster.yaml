# Three monitors, and an OSD on EVERY blank disk of every node. docs/reference/operator.md lists all
# fields.
apiVersion: nacre.io/v1alpha1
kind: Cluster
metadata:
  name: nacre
  namespace: nacre
spec:
  mon:
    count: 3
  storage:
    useAllNodes: true
    useAllDevices: true
    # Set a filter if anything but Kubernetes attaches blank disks to the nodes.
    # deviceFilter: ^sd[b-d]$
  dashboard:
    enabled: true
  toolbox:
    enabled: true
