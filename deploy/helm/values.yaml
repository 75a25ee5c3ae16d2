# The image of the operator, and of the daemons unless the Cluster names one. No registry has it:
# `deploy/publish` pushes it to yours, with a chart that names it.
image:
  repository: nacre
  tag: "" # default: the chart's appVersion
# For all pods, such as [{name: registry}].
imagePullSecrets: []

# Also serve Rook's kinds and provisioner names, and name all objects as Rook does. This needs the
# namespace rook-ceph or rook-ceph-external, and cannot be changed later.
rook: false

# One of gke, k3s, microk8s, openshift and talos. Other platforms need no value.
platform: ""

# Serve ObjectBucketClaims and COSI. This lets the operator read and write Secrets and ConfigMaps in
# all namespaces. By default, it is on with `rook`.
bucketClaims: null

# Let the API server refuse unknown fields, and classes that cannot work.
admissionPolicies: true

csi:
  # The kubelet's --root-dir. By default, it is the platform's, or /var/lib/kubelet.
  kubeletDir: ""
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
