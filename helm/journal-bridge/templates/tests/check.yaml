{{- /* One pod checks all journals, unless some have secrets of their own. */}}
{{- range $journal := ternary (list "") (keys (.Values.config.journals | default dict) | sortAlpha) (empty .Values.journals) }}
{{- $pod := include "journal-bridge.pod" (dict
  "root" $ "component" "test" "journal" $journal "values" (list $.Values.test) "selector" dict "args" (list "check" "--connect")) | fromYaml }}
{{- /* The pod stays after the test: `helm test --logs` reads it. */}}
{{- $hook := dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation" }}
{{- $name := include "journal-bridge.objectName" (list $ (list "test" $journal | compact | join "-")) }}
---
apiVersion: v1
kind: Pod
{{ toYaml (merge (dict "metadata" (dict "name" $name "namespace" $.Release.Namespace "annotations" $hook)) $pod) }}
{{- end }}
