{{- if .Values.kafkaUser.enabled }}
{{- $user := .Values.kafkaUser }}
{{- $cluster := required "kafkaUser.cluster is required: the name of the Kafka resource" $user.cluster }}
apiVersion: {{ $user.apiVersion }}
kind: KafkaUser
metadata:
  {{- include "journal-bridge.metadata" (list . (include "journal-bridge.kafkaUserName" .) (dict "strimzi.io/cluster" $cluster)) | nindent 2 }}
spec:
  authentication:
    type: {{ $user.authentication }}
  {{- with $user.acls }}
  authorization:
    type: simple
    acls:
      {{- toYaml . | nindent 6 }}
  {{- end }}
{{- end }}
