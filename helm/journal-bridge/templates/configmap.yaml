{{- $_ := required "config is required: set it to bridge's configuration (app, kafka, journals); values.yaml has an example" .Values.config.app }}
{{- $service := .Values.config.service | default dict }}
{{- if kindIs "string" $service.port }}
{{- fail "config.service.port must be a number, not a variable: the probes need it" }}
{{- end }}
{{- if regexMatch "^(localhost|127\\..*|::1)$" ($service.host | default "") }}
{{- fail "config.service.host is a loopback address, which the probes cannot reach: remove it" }}
{{- end }}
{{- include "journal-bridge.requireJournals" (list . "journals.%s" (keys (.Values.journals | default dict))) }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "journal-bridge.metadata" (list . (include "journal-bridge.fullname" .)) | nindent 2 }}
data:
  bridge.yaml: |
    {{- toYaml .Values.config | nindent 4 }}
