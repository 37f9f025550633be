{{- if .Values.prometheusRule.enabled }}
{{- $settings := .Values.prometheusRule }}
{{- $disabled := $settings.disabled | default list }}
{{- $job := printf "job=%q" (include "journal-bridge.job" .) }}
{{- $file := .Files.Get "files/alerts.yaml" | replace `job="journal-bridge"` $job | fromYaml }}
{{- $known := list }}
{{- $groups := list }}
{{- range $group := $file.groups }}
{{- $rules := list }}
{{- range $rule := $group.rules }}
{{- if $rule.alert }}
{{- $known = append $known $rule.alert }}
{{- /* The Prometheus Operator routes an AlertmanagerConfig by the namespace, which aggregation drops. */}}
{{- $_ := set $rule "labels" (merge dict ($settings.alertLabels | default dict) ($rule.labels | default dict) (dict "namespace" $.Release.Namespace)) }}
{{- with $settings.runbookBaseUrl }}
{{- $_ := set $rule.annotations "runbook_url" (printf "%s/%s" (trimSuffix "/" .) $rule.annotations.runbook) }}
{{- end }}
{{- end }}
{{- if not (has $rule.alert $disabled) }}
{{- $rules = append $rules $rule }}
{{- end }}
{{- end }}
{{- if $rules }}
{{- $groups = append $groups (set $group "rules" $rules) }}
{{- end }}
{{- end }}
{{- range $disabled }}
{{- if not (has . $known) }}
{{- fail (printf "prometheusRule.disabled: there is no alert %s; known are %s" . (uniq $known | join ", ")) }}
{{- end }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "journal-bridge.metadata" (list . (include "journal-bridge.fullname" .) $settings.labels) | nindent 2 }}
spec:
  groups:
    {{- toYaml $groups | nindent 4 }}
{{- end }}
