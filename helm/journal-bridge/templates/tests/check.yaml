{{- $pod := include "journal-bridge.pod" (dict
  "root" . "component" "test" "values" .Values.test "selector" dict "args" (list "check" "--connect")) | fromYaml }}
{{- /* The pod stays after the test: `helm test --logs` reads it. */}}
{{- $hook := dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation" }}
{{- $metadata := dict "name" (include "journal-bridge.objectName" (list . "test")) "namespace" .Release.Namespace "annotations" $hook }}
apiVersion: v1
kind: Pod
{{ toYaml (merge (dict "metadata" $metadata) $pod) }}
