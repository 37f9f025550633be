{{- if .Values.dashboard.enabled }}
{{- $job := include "journal-bridge.job" . }}
{{- $dashboard := .Files.Get "files/dashboard.json" | replace `job=\"journal-bridge\"` (printf `job=\"%s\"` $job) | mustFromJson }}
{{- /* Grafana needs a uid, a title and a file name that no other release has. */}}
{{- $uid := printf "journal-bridge-%s" (sha256sum $job | trunc 12) }}
{{- $_ := set $dashboard "uid" $uid }}
{{- $_ := set $dashboard "title" (printf "%s (%s)" $dashboard.title $job) }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "journal-bridge.metadata" (list . (include "journal-bridge.objectName" (list . "dashboard")) .Values.dashboard.labels) | nindent 2 }}
  {{- with .Values.dashboard.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
data:
  {{ $uid }}.json: |
    {{- toPrettyJson $dashboard | nindent 4 }}
{{- end }}
