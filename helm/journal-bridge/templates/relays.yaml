{{- $shards := (.Values.config.relay | default dict).shards | int | max 1 }}
{{- range $name, $_ := .Values.config.journals }}
{{- include "journal-bridge.deployment" (dict
  "root" $ "component" "relay" "name" $name "journal" $name "values" (list $.Values.relay) "replicas" (add1 $shards)
  "selector" (dict "journal-bridge/journal" $name)
  "args" (list "relay" "--journal" $name)) }}
{{- end }}
