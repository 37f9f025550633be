{{- range $name, $projection := .Values.projections }}
{{- include "journal-bridge.deployment" (dict
  "root" $ "component" "projection" "name" $name "values" (list $projection) "replicas" 1
  "selector" (dict "journal-bridge/projection" $name)
  "args" (list "project" $projection.target)) }}
{{- end }}
