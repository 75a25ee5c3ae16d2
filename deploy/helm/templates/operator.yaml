{{- if and .Values.rook (not (has .Release.Namespace (list "rook-ceph" "rook-ceph-external"))) }}
{{- fail "rook=true needs --namespace rook-ceph, which is part of Rook's provisioner names" }}
{{- end }}
{{- $labels := dig "metadata" "labels" dict (lookup "v1" "Namespace" "" .Release.Namespace) }}
{{- $label := "pod-security.kubernetes.io/enforce" }}
{{- $level := get $labels $label | default (ternary "baseline" "privileged" (eq .Values.platform "talos")) }}
{{- if and $labels (ne $level "privileged") (ne .Values.platform "openshift") }}
{{- fail (printf "Pod Security refuses the pods that use disks: run `kubectl label namespace %s %s=privileged --overwrite`" .Release.Namespace $label) }}
{{- end }}
{{- $kubeletRoot := ternary "/var/snap/microk8s/common" "" (eq .Values.platform "microk8s") }}
{{- $other := printf "%s-agent" (ternary "nacre" "rook-ceph" .Values.rook) }}
{{- if lookup "apps/v1" "DaemonSet" .Release.Namespace $other }}
{{- fail (printf "a running cluster cannot change its names: set rook=%t" (not .Values.rook)) }}
{{- end }}
{{- $name := printf "%s-operator" (include "nacre.prefix" .) -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {app: {{ $name }}}
spec:
  replicas: 1
  # Recreate would wait for a pod that was left on a lost node.
  strategy:
    rollingUpdate: {maxSurge: 0, maxUnavailable: 1}
  selector:
    matchLabels: {app: {{ $name }}}
  template:
    metadata:
      labels: {app: {{ $name }}}
    spec:
      serviceAccountName: {{ $name }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{ toJson . }}
      {{- end }}
      priorityClassName: system-cluster-critical
      terminationGracePeriodSeconds: 10
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      nodeSelector: {{- toYaml .Values.nodeSelector | nindent 8 }}
      tolerations: {{- toYaml .Values.tolerations | nindent 8 }}
      containers:
      - name: operator
        image: {{ include "nacre.image" . }}
        imagePullPolicy: IfNotPresent
        args:
        - operator
        - run
        {{- if .Values.rook }}
        - --rook
        {{- end }}
        - --kubelet-dir={{ .Values.csi.kubeletDir | default (print $kubeletRoot "/var/lib/kubelet") }}
        - --csi-provisioner-image={{ .Values.csi.provisionerImage }}
        - --csi-resizer-image={{ .Values.csi.resizerImage }}
        - --csi-snapshotter-image={{ .Values.csi.snapshotterImage }}
        {{- with .Values.csi.addonsImage }}
        - --csi-addons-image={{ . }}
        {{- end }}
        {{- with .Values.csi.snapshotMetadataImage }}
        - --csi-snapshot-metadata-image={{ . }}
        {{- end }}
        {{- range .Values.imagePullSecrets }}
        - --image-pull-secret={{ .name }}
        {{- end }}
        env:
        - name: NACRE_PROGRESS_FILE
          value: /tmp/progress
        - name: NACRE_NAMESPACE
          valueFrom:
            fieldRef: {fieldPath: metadata.namespace}
        # Huge pages would add several MiB before the operator can turn them off.
        - name: MIMALLOC_ALLOW_THP
          value: "0"
        # The default image of the daemons.
        - name: NACRE_IMAGE
          value: {{ include "nacre.image" . }}
        # While the operator is unready, the CSI controller's pod withdraws the cluster's status.
        readinessProbe:
          exec:
            command: [sh, -c, 'at=$(cat /tmp/progress); [ -z "$at" ] || [ $(($(date +%s) - at)) -lt 60 ]']
          periodSeconds: 10
          timeoutSeconds: 10
        resources: {{- toYaml .Values.resources | nindent 10 }}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {drop: [ALL]}
        volumeMounts:
        - {name: tmp, mountPath: /tmp}
      volumes:
      - {name: tmp, emptyDir: {medium: Memory}}
