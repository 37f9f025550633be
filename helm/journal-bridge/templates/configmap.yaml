{{- $_ := required "config is required: set it to bridge's configuration (app, kafka, journals); values.yaml has an example" .Values.config.app }}
{{- $service := .Values.config.service | default dict }}
{{- if kindIs "string" $service.port }}
{{- fail "config.service.port must be a number, not a variable: the probes need it" }}
{{- end }}
{{- if regexMatch "^(localhost|127\\..*|::1)$" ($service.host | default "") }}
{{- fail "config.service.host is a loopback address, which the probes cannot reach: remove it" }}
{{- end }}
{{- range $name, $journal := .Values.config.journals }}
{{- include "journal-bridge.refuseSecret" (list (printf "journals.%s.url" $name) ($journal | default dict).url `://[^/:@]*:[^@/]+@|(?i)[?&;]\w*(password|pwd|secret\w*|token)=[^&]` "url_file") }}
{{- end }}
{{- range $name, $value := (.Values.config.kafka | default dict).properties }}
{{- if regexMatch `(password|passphrase|secret|key\.pem|jaas\.config)$` $name }}
{{- include "journal-bridge.refuseSecret" (list (print "kafka.properties." $name) $value "." "kafka.property_files") }}
{{- end }}
{{- end }}
{{- include "journal-bridge.refuseSecret" (list "schema_registry.password" (.Values.config.schema_registry | default dict).password "." "password_file") }}
{{- include "journal-bridge.requireJournals" (list . "journals.%s" (keys (.Values.journals | default dict))) }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "journal-bridge.metadata" (list . (include "journal-bridge.fullname" .)) | nindent 2 }}
data:
  bridge.yaml: |
    {{- toYaml .Values.config | nindent 4 }}
