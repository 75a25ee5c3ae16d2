{{- if eq .Values.platform "openshift" }}
{{- $prefix := include "nacre.prefix" . }}
# The daemons use the nodes' disks and directories, and the other pods have a fixed user.
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $prefix }}-privileged
  namespace: {{ .Release.Namespace }}
  annotations: {helm.sh/resource-policy: keep}
subjects:
{{- range list "default" (print $prefix "-operator") (print $prefix "-csi-controller") }}
- {kind: ServiceAccount, name: {{ . }}, namespace: {{ $.Release.Namespace }}}
{{- end }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "system:openshift:scc:privileged"}
{{- end }}
