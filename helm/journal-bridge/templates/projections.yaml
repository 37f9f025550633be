{{- range $name, $projection := .Values.projections }}
{{- include "journal-bridge.deployment" (dict
  "root" $ "component" "projection" "name" $name "values" $projection "replicas" 1
  "selector" (dict "journal-bridge/projection" $name)
  "args" (list "project" $projection.target)) }}
{{- end }}
