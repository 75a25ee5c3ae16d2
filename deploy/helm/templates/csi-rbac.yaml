{{- $name := printf "%s-csi-controller" (include "nacre.prefix" .) -}}
# The CSI controller and its sidecars. They keep running after `helm uninstall`, and so keep these
# permissions.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  annotations: {helm.sh/resource-policy: keep}
{{- with .Values.imagePullSecrets }}
imagePullSecrets: {{ toJson . }}
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}
  annotations: {helm.sh/resource-policy: keep}
rules:
- apiGroups: [""]
  resources: [persistentvolumes]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [""]
  resources: [persistentvolumeclaims]
  verbs: [get, list, watch, update]
- apiGroups: [""]
  resources: [persistentvolumeclaims/status]
  verbs: [patch]
# Failover taints a lost node, and deletes its pods that use volumes.
- apiGroups: [""]
  resources: [nodes]
  verbs: [get, list, watch, patch]
- apiGroups: [""]
  resources: [pods]
  verbs: [get, list, watch, delete]
- apiGroups: [""]
  resources: [events]
  verbs: [list, watch, create, update, patch]
- apiGroups: [storage.k8s.io]
  resources: [storageclasses, csinodes, volumeattachments, volumeattributesclasses]
  verbs: [get, list, watch]
- apiGroups: [snapshot.storage.k8s.io]
  resources: [volumesnapshots]
  verbs: [get, list, watch, update]
- apiGroups: [snapshot.storage.k8s.io, groupsnapshot.storage.k8s.io]
  resources: [volumesnapshotclasses, volumegroupsnapshotclasses]
  verbs: [get, list, watch]
- apiGroups: [snapshot.storage.k8s.io, groupsnapshot.storage.k8s.io]
  resources: [volumesnapshotcontents, volumegroupsnapshotcontents]
  verbs: [get, list, watch, update, patch]
- apiGroups: [snapshot.storage.k8s.io, groupsnapshot.storage.k8s.io]
  resources: [volumesnapshotcontents/status, volumegroupsnapshotcontents/status]
  verbs: [update, patch]
# The optional sidecars check their callers.
- apiGroups: [authentication.k8s.io, authorization.k8s.io]
  resources: [tokenreviews, subjectaccessreviews]
  verbs: [create]
- apiGroups: [cbt.storage.k8s.io]
  resources: [snapshotmetadataservices]
  verbs: [get, list]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}
  annotations: {helm.sh/resource-policy: keep}
subjects:
- {kind: ServiceAccount, name: {{ $name }}, namespace: {{ .Release.Namespace }}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $name }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  annotations: {helm.sh/resource-policy: keep}
rules:
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [get, list, watch, create, update, patch, delete]
# While the operator is down, its deputy closes the disruption budgets and withdraws the status.
- apiGroups: [""]
  resources: [configmaps]
  resourceNames: [nacre-operator-lock]
  verbs: [get]
- apiGroups: [policy]
  resources: [poddisruptionbudgets]
  verbs: [list, patch]
- apiGroups: [nacre.io, ceph.rook.io]
  resources: [clusters, cephclusters]
  verbs: [list]
- apiGroups: [nacre.io, ceph.rook.io]
  resources: [clusters/status, cephclusters/status]
  verbs: [patch]
# The csi-addons sidecar registers itself under its Deployment, and reads an empty Secret.
- apiGroups: [csiaddons.openshift.io]
  resources: [csiaddonsnodes]
  verbs: [get, list, watch, create, update, delete]
- apiGroups: [apps]
  resources: [replicasets]
  verbs: [get]
- apiGroups: [""]
  resources: [secrets]
  resourceNames: [{{ include "nacre.prefix" . }}-csi-replication]
  verbs: [get]
{{- if .Values.rook }}
# Rook's storage classes name these Secrets, so the sidecars read them. They are empty.
- apiGroups: [""]
  resources: [secrets]
  resourceNames: [rook-csi-rbd-provisioner, rook-csi-cephfs-provisioner]
  verbs: [get]
{{- end }}
---
# Failover checks whether a node's kubelet is silent too.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: kube-node-lease
  annotations: {helm.sh/resource-policy: keep}
rules:
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [get]
{{- range list .Release.Namespace "kube-node-lease" }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ . }}
  annotations: {helm.sh/resource-policy: keep}
subjects:
- {kind: ServiceAccount, name: {{ $name }}, namespace: {{ $.Release.Namespace }}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
{{- end }}
