{{/* The operator expects these names, so they do not depend on the name of the release. */}}
{{- define "nacre.prefix" -}}
{{ ternary "rook-ceph" "nacre" .Values.rook }}
{{- end }}

{{- define "nacre.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end }}
