{{- /* Helm never upgrades the files of a crds/ directory, so the definitions are a template. */ -}}
{{ .Files.Get "definitions/nacre.yaml" | trim }}
{{- if .Values.rook }}
---
{{ .Files.Get "definitions/rook.yaml" | trim }}
{{- end }}
