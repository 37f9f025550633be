{{- define "journal-bridge.name" -}}
{{- default .Chart.Name .Values.nameOverride | trunc 63 | trimSuffix "-" }}
{{- end }}

{{/* Shorten a name to 63 characters; a hash keeps long names distinct. */}}
{{- define "journal-bridge.shorten" -}}
{{- if gt (len .) 63 }}{{ trunc 54 . | trimSuffix "-" | trimSuffix "." }}-{{ sha256sum . | trunc 8 }}{{ else }}{{ . }}{{ end }}
{{- end }}

{{- define "journal-bridge.fullname" -}}
{{- /* A parent chart's alias is our name. Labels may hold its camelCase and _, object names not. */}}
{{- $name := regexReplaceAll "([a-z0-9])([A-Z])" (include "journal-bridge.name" .) "${1}-${2}" | lower | replace "_" "-" }}
{{- $default := ternary .Release.Name (printf "%s-%s" .Release.Name $name) (contains $name .Release.Name) }}
{{- include "journal-bridge.shorten" (default $default .Values.fullnameOverride) }}
{{- end }}

{{/* The name of one of the release's objects. Takes (list $ SUFFIX). */}}
{{- define "journal-bridge.objectName" -}}
{{- include "journal-bridge.shorten" (printf "%s-%s" (include "journal-bridge.fullname" (first .)) (last .)) }}
{{- end }}

{{- define "journal-bridge.releaseLabels" -}}
app.kubernetes.io/name: {{ include "journal-bridge.name" . | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* The labels of an object. Takes (list $ MAPPING...); earlier mappings win. */}}
{{- define "journal-bridge.labels" -}}
{{- $root := first . }}
{{- $labels := include "journal-bridge.releaseLabels" $root | fromYaml }}
{{- $standard := dict
  "app.kubernetes.io/version" $root.Chart.AppVersion
  "app.kubernetes.io/managed-by" $root.Release.Service
  "helm.sh/chart" (printf "%s-%s" $root.Chart.Name $root.Chart.Version | replace "+" "_" | trunc 63) }}
{{- range concat (rest .) (list $standard $root.Values.commonLabels) }}
{{- $labels = merge $labels (. | default dict) }}
{{- end }}
{{- toYaml $labels }}
{{- end }}

{{/* Name, namespace and labels. Takes (list $ NAME LABELS...). */}}
{{- define "journal-bridge.metadata" -}}
name: {{ index . 1 | quote }}
namespace: {{ (first .).Release.Namespace | quote }}
labels:
  {{- include "journal-bridge.labels" (prepend (rest (rest .)) (first .)) | nindent 2 }}
{{- end }}

{{- define "journal-bridge.serviceAccountName" -}}
{{- $account := .Values.serviceAccount }}
{{- $account.name | default (ternary (include "journal-bridge.fullname" .) "default" $account.create) }}
{{- end }}

{{- define "journal-bridge.kafkaUserName" -}}
{{- .Values.kafkaUser.name | default (include "journal-bridge.fullname" .) }}
{{- end }}

{{- define "journal-bridge.port" -}}
{{- (.Values.config.service | default dict).port | default 8080 | int }}
{{- end }}

{{/* The Prometheus `job` label of the release's pods. */}}
{{- define "journal-bridge.job" -}}
{{ .Release.Namespace }}/{{ include "journal-bridge.fullname" . }}
{{- end }}

{{/* The entries of a ConfigMap for the Avro schemas. */}}
{{- define "journal-bridge.schemaFiles" -}}
{{- $files := dict }}
{{- range $type, $schema := .Values.schemas }}
{{- $_ := set $files (printf "%s.avsc" (trimSuffix ".avsc" $type)) (ternary $schema (toJson $schema) (kindIs "string" $schema)) }}
{{- end }}
{{- toYaml $files }}
{{- end }}

{{/* Fail unless all names are journals. Takes (list $ VALUE NAMES), where VALUE is a format for a name. */}}
{{- define "journal-bridge.requireJournals" -}}
{{- $journals := (first .).Values.config.journals | default dict }}
{{- range $name := last . }}
{{- if not (hasKey $journals $name) }}
{{- fail (printf "%s is not in config.journals (%s)" (printf (index $ 1) $name) (keys $journals | sortAlpha | join ", ")) }}
{{- end }}
{{- end }}
{{- end }}

{{/* Fail if a value of config, without its variables, matches. Takes (list KEY VALUE PATTERN FILE_KEY). */}}
{{- define "journal-bridge.refuseSecret" -}}
{{- $literal := regexReplaceAll `\$\{\w+\}` (index . 1 | default "" | toString) "" }}
{{- if regexMatch (index . 2) $literal }}
{{- fail (printf "config.%s holds a password, which a ConfigMap would show: use %s with secretMounts, or ${VARIABLE} with env" (first .) (last .)) }}
{{- end }}
{{- end }}

{{/* The variables that replace a journal's URL by its owner's, as JSON. Takes (list JOURNAL URL_FILE). */}}
{{- define "journal-bridge.ownerEnv" -}}
{{- $prefix := printf "BRIDGE_JOURNALS__%s__" (first . | upper | replace "-" "_") }}
{{- $env := list (dict "name" (print $prefix "URL") "value" "null") (dict "name" (print $prefix "URL_FILE") "value" (last .)) }}
{{- toJson (ternary list $env (empty (last .))) }}
{{- end }}

{{/* Annotations of an object that the init Jobs need: the release's own do not exist yet. */}}
{{- define "journal-bridge.initSupportHook" -}}
helm.sh/hook: pre-install,pre-upgrade
helm.sh/hook-weight: "-1"
helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}

{{/* A NetworkPolicy's rules. */}}
{{- define "journal-bridge.networkRules" -}}
{{- $policy := .Values.networkPolicy -}}
policyTypes:
  - Ingress
  {{- if $policy.egress }}
  - Egress
  {{- end }}
{{- with $policy.ingressFrom }}
ingress:
  - ports:
      - {port: http, protocol: TCP}
    from:
      {{- toYaml . | nindent 6 }}
{{- end }}
{{- with $policy.egress }}
egress:
  - ports:
      - {port: 53, protocol: UDP}
      - {port: 53, protocol: TCP}
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}
