{{- if .Values.init.enabled }}
{{- $journals := .Values.config.journals | default dict }}
{{- $settings := .Values.init.journals | default dict }}
{{- include "journal-bridge.requireJournals" (list . "init.journals.%s" (keys $settings)) }}
{{- $metadata := include "journal-bridge.metadata" (list . (include "journal-bridge.objectName" (list . "init"))) }}
{{- $config := deepCopy .Values.config }}
{{- /* The KafkaUser's Secret does not exist before the install, and a first init does not connect to Kafka. */}}
{{- if .Values.kafkaUser.enabled }}
{{- $_ := set $config "kafka" (pick ($config.kafka | default dict) "bootstrap_servers") }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- $metadata | nindent 2 }}
  annotations:
    {{- include "journal-bridge.initSupportHook" . | nindent 4 }}
data:
  bridge.yaml: |
    {{- toYaml $config | nindent 4 }}
{{- if .Values.serviceAccount.create }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- $metadata | nindent 2 }}
  annotations:
    {{- toYaml (merge (include "journal-bridge.initSupportHook" . | fromYaml) (.Values.serviceAccount.annotations | default dict)) | nindent 4 }}
automountServiceAccountToken: false
{{- end }}
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- $metadata | nindent 2 }}
  annotations:
    {{- include "journal-bridge.initSupportHook" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "journal-bridge.selector" (dict "root" . "component" "init" "selector" dict) | nindent 6 }}
  {{- include "journal-bridge.networkRules" . | nindent 2 }}
{{- end }}

{{- range $name, $_ := $journals }}
{{- $own := get $settings $name | default dict }}
{{- if dig "enabled" true $own }}
{{- $args := list "init" "--journal" $name }}
{{- with $own.relayRole }}
{{- $args = concat $args (list "--relay-role" .) }}
{{- end }}
{{- $asOwner := dict "env" (include "journal-bridge.ownerEnv" (list $name $own.urlFile) | fromJsonArray) }}
{{- $workload := dict "root" $ "component" "init" "journal" $name "values" (list $asOwner $.Values.init) "args" $args
  "selector" (dict "journal-bridge/journal" $name) }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "journal-bridge.metadata" (list $ (include "journal-bridge.objectName" (list $ (print "init-" $name))) (include "journal-bridge.selector" $workload | fromYaml)) | nindent 2 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  activeDeadlineSeconds: {{ int $.Values.init.activeDeadlineSeconds }}
  backoffLimit: {{ int $.Values.init.backoffLimit }}
  # A failed Job keeps its logs for a day.
  ttlSecondsAfterFinished: 86400
  template:
    {{- include "journal-bridge.pod" $workload | nindent 4 }}
{{- end }}
{{- end }}
{{- end }}
