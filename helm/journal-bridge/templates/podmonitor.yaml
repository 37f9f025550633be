{{- if .Values.podMonitor.enabled }}
{{- $monitor := .Values.podMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- include "journal-bridge.metadata" (list . (include "journal-bridge.fullname" .) $monitor.labels) | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "journal-bridge.releaseLabels" . | nindent 6 }}
    matchExpressions:
      - {key: app.kubernetes.io/component, operator: In, values: [relay, projection]}
  podMetricsEndpoints:
    - port: http
      path: /metrics
      {{- with $monitor.interval }}
      interval: {{ quote . }}
      {{- end }}
      {{- with $monitor.scrapeTimeout }}
      scrapeTimeout: {{ quote . }}
      {{- end }}
      relabelings:
        # The alerts and the dashboard select by this label.
        - action: replace
          targetLabel: job
          replacement: {{ include "journal-bridge.job" . | quote }}
        {{- with $monitor.relabelings }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with $monitor.metricRelabelings }}
      metricRelabelings:
        {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
