# The image of the operator, and of the daemons unless the Cluster names one. No registry has it:
# build it with `cargo xtask image`.
image:
  repository: nacre
  tag: "" # default: the chart's appVersion
# For the operator and the CSI controller, such as [{name: registry}]. The other pods use those of
# the ServiceAccount "default".
imagePullSecrets: []

# Also serve Rook's kinds and provisioner names, and name all objects as Rook does. This needs the
# namespace rook-ceph, and cannot be changed later.
rook: false

csi:
  # The kubelet's --root-dir.
  kubeletDir: /var/lib/kubelet
  provisionerImage: registry.k8s.io/sig-storage/csi-provisioner:v6.3.0
  resizerImage: registry.k8s.io/sig-storage/csi-resizer:v2.2.0
  snapshotterImage: registry.k8s.io/sig-storage/csi-snapshotter:v8.6.0
  # For VolumeReplication, such as quay.io/csiaddons/k8s-sidecar:v0.14.0.
  addonsImage: ""
  # For changed block tracking, such as registry.k8s.io/sig-storage/csi-snapshot-metadata:v1.0.0.
  snapshotMetadataImage: ""

# The remaining values apply to the operator's own pod.
resources:
  requests: {cpu: 10m, memory: 64Mi}
nodeSelector:
  kubernetes.io/os: linux
# The operator must leave a lost node quickly, to replace that node's monitor.
tolerations:
- {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 5}
- {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 5}
