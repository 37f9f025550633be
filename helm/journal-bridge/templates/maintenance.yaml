{{- /* With an id it is part of the release. Otherwise `helm template --show-only` renders it for kubectl. */}}
{{- $job := .Values.maintenance | default dict }}
{{- if $job.args }}
{{- if and .Release.IsUpgrade (not $job.id) }}
{{- fail "maintenance.args would run again at later upgrades: set maintenance.id too, or remove it and pass it to `helm template --show-only templates/maintenance.yaml`" }}
{{- end }}
{{- $args := $job.args }}
{{- if kindIs "string" $args }}
{{- $args = regexFindAll `\S+` $args -1 }}
{{- end }}

{{- $journals := keys .Values.config.journals }}
{{- $journal := $job.journal | default "" | toString }}
{{- include "journal-bridge.requireJournals" (list . "maintenance.journal %s" (compact (list $journal))) }}
{{- if and (not $journal) (not $job.projection) (eq (len $journals) 1) }}
{{- $journal = first $journals }}
{{- end }}

{{- $hooked := and .Values.init.enabled (dig "journals" $journal "enabled" true .Values.init) }}
{{- if and $job.id $hooked (has "uninstall" $args) }}
{{- fail (printf "the init hook would undo `uninstall` at the next upgrade: set init.journals.%s.enabled=false" ($journal | default "NAME")) }}
{{- end }}

{{- $values := list .Values.relay }}
{{- if $job.asOwner }}
{{- if or $job.projection (not $journal) }}
{{- fail "maintenance.asOwner needs maintenance.journal, and no maintenance.projection" }}
{{- end }}
{{- $urlFile := dig "journals" $journal "urlFile" "" .Values.init }}
{{- $asOwner := dict "env" (include "journal-bridge.ownerEnv" (list $journal $urlFile) | fromJsonArray) }}
{{- $values = list .Values.relay $asOwner .Values.init }}
{{- end }}
{{- with $job.projection }}
{{- if not (hasKey $.Values.projections (toString .)) }}
{{- fail (printf "maintenance.projection %v is not in projections (%s)" . (keys $.Values.projections | sortAlpha | join ", ")) }}
{{- end }}
{{- $values = list (get $.Values.projections (toString .)) }}
{{- end }}
{{- /* Anti-affinity and labels of the long-running pods would keep the Job off their nodes, or select it. */}}
{{- $inherited := list }}
{{- range $values }}
{{- $inherited = append $inherited (omit (. | default dict) "affinity" "topologySpreadConstraints" "podLabels") }}
{{- end }}
{{- $workload := dict "root" . "component" "maintenance" "journal" $journal "values" (append $inherited $job)
  "selector" dict "args" (toStrings $args) }}
{{- $name := include "journal-bridge.objectName" (list . (join "-" (compact (list "maintenance" (toString ($job.id | default "")))))) }}
{{- $_ := set $workload "configName" $name }}
{{- $metadata := include "journal-bridge.metadata" (list . $name (include "journal-bridge.selector" $workload | fromYaml)) }}
{{- /* A rollback would end the running Job, and the next attempt would start it again. */}}
{{- if $job.id }}
{{- $metadata = print $metadata "\nannotations:\n  helm.sh/resource-policy: keep" }}
{{- end }}
# Its own copy of the configuration and the schemas, which may be newer than the release's.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- $metadata | nindent 2 }}
data:
  bridge.yaml: |
    {{- toYaml .Values.config | nindent 4 }}
  {{- if .Values.schemas }}
  {{- include "journal-bridge.schemaFiles" . | nindent 2 }}
  {{- end }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- $metadata | nindent 2 }}
spec:
  # A command that has failed needs a person, not a second try.
  backoffLimit: 0
  {{- with $job.activeDeadlineSeconds }}
  activeDeadlineSeconds: {{ int . }}
  {{- end }}
  # No ttlSecondsAfterFinished: Argo CD and Flux would create the deleted Job again, and so repeat it.
  template:
    {{- include "journal-bridge.pod" $workload | nindent 4 }}
{{- end }}
