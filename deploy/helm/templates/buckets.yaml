{{- if ternary .Values.rook .Values.bucketClaims (kindIs "invalid" .Values.bucketClaims) }}
{{- $name := printf "%s-operator" (include "nacre.prefix" .) }}
{{- /* Another provisioner, such as NooBaa, may have installed the same definitions. */}}
{{- $found := lookup "apiextensions.k8s.io/v1" "CustomResourceDefinition" "" "objectbuckets.objectbucket.io" }}
{{- if or (not $found) (eq (dig "metadata" "labels" "app.kubernetes.io/part-of" "" $found) "nacre") }}
{{ .Files.Get "definitions/buckets.yaml" | trim }}
{{- end }}
---
# A bucket claim gets its Secret and its ConfigMap in its own namespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}-buckets
rules:
- apiGroups: [objectbucket.io]
  resources: [objectbucketclaims, objectbuckets]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [objectbucket.io]
  resources: [objectbucketclaims/status, objectbuckets/status]
  verbs: [patch]
- apiGroups: [objectstorage.k8s.io]
  resources: [buckets, bucketaccesses, bucketaccessclasses, bucketclaims]
  verbs: [get, list, watch, patch, delete]
- apiGroups: [objectstorage.k8s.io]
  resources: [buckets/status, bucketaccesses/status, bucketclaims/status]
  verbs: [patch]
{{- if .Values.rook }}
- apiGroups: [ceph.rook.io]
  resources: [cephbucketnotifications, cephbuckettopics]
  verbs: [list, watch]
- apiGroups: [ceph.rook.io]
  resources: [cephbucketnotifications/status, cephbuckettopics/status]
  verbs: [patch]
{{- end }}
- apiGroups: [storage.k8s.io]
  resources: [storageclasses]
  verbs: [get, list, watch]
- apiGroups: [""]
  resources: [secrets, configmaps]
  verbs: [get, create, patch]
- apiGroups: [""]
  resources: [events]
  verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}-buckets
subjects:
- {kind: ServiceAccount, name: {{ $name }}, namespace: {{ .Release.Namespace }}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $name }}-buckets}
{{- end }}
