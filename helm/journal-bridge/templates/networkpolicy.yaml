{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "journal-bridge.metadata" (list . (include "journal-bridge.fullname" .)) | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "journal-bridge.releaseLabels" . | nindent 6 }}
  {{- include "journal-bridge.networkRules" . | nindent 2 }}
{{- end }}
