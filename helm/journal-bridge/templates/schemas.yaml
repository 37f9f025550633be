{{- if .Values.schemas }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "journal-bridge.metadata" (list . (include "journal-bridge.objectName" (list . "schemas"))) | nindent 2 }}
data:
  {{- include "journal-bridge.schemaFiles" . | nindent 2 }}
{{- end }}
