{{- if .Values.schemas }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "journal-bridge.metadata" (list . (include "journal-bridge.objectName" (list . "schemas"))) | nindent 2 }}
data:
  {{- range $type, $schema := .Values.schemas }}
  {{ printf "%s.avsc" (trimSuffix ".avsc" $type) | quote }}: {{ ternary $schema (toJson $schema) (kindIs "string" $schema) | quote }}
  {{- end }}
{{- end }}
