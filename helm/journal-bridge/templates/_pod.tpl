{{/*
The templates here take a workload, a dict of:
  root       the chart's context
  component  relay, projection, init or test
  selector   labels that distinguish its pods from the others of that component
  values     its section of the values, which overrides the shared pod settings
  args       arguments of journal-bridge
  env        variables that override the shared ones (optional)
*/}}

{{- define "journal-bridge.selector" -}}
{{- $labels := include "journal-bridge.releaseLabels" .root | fromYaml }}
{{- toYaml (merge $labels (dict "app.kubernetes.io/component" .component) .selector) }}
{{- end }}

{{/* The shared pod settings with the workload's overrides, as JSON. */}}
{{- define "journal-bridge.podSettings" -}}
{{- $settings := omit .root.Values "config" "schemas" "extraObjects" | deepCopy }}
{{- $own := .values | default dict | deepCopy }}
{{- if .env }}
{{- $_ := set $own "env" (concat .env ($own.env | default list)) }}
{{- end }}
{{- /* The shared tag and digest belong to the shared repository, the digest to the shared tag. */}}
{{- with $own.image }}
{{- if .repository }}{{ $_ := unset $settings.image "tag" }}{{ end }}
{{- if or .repository .tag }}{{ $_ := unset $settings.image "digest" }}{{ end }}
{{- end }}
{{- range $key, $value := $own }}
{{- $shared := get $settings $key }}
{{- if has $key (list "secretMounts" "env" "envFrom" "extraVolumes" "extraVolumeMounts") }}
{{- $value = concat ($shared | default list) $value }}
{{- else if and (kindIs "map" $value) (kindIs "map" $shared) }}
{{- $value = mergeOverwrite $shared $value }}
{{- end }}
{{- $_ := set $settings $key $value }}
{{- end }}
{{- toJson $settings }}
{{- end }}

{{/* The container's variables. Takes (list $ SETTINGS). Defaults go here so that `config` stays verbatim. */}}
{{- define "journal-bridge.env" -}}
{{- $root := first . }}
{{- $settings := last . }}
{{- $service := $root.Values.config.service | default dict }}
{{- $all := list
  (dict "name" "BRIDGE_CONFIG" "value" "/etc/bridge/config/bridge.yaml")
  (dict "name" "BRIDGE_LOG_LEVEL" "value" $settings.logLevel) }}
{{- if not $service.port }}
{{- $all = append $all (dict "name" "BRIDGE_SERVICE__PORT" "value" (include "journal-bridge.port" $root)) }}
{{- end }}
{{- if not $service.host }}
{{- $all = append $all (dict "name" "BRIDGE_SERVICE__HOST" "value" "0.0.0.0") }}
{{- end }}
{{- if not ($root.Values.config.relay | default dict).on_fatal }}
{{- $all = append $all (dict "name" "BRIDGE_RELAY__ON_FATAL" "value" "hold") }}
{{- end }}
{{- /* Server-side apply refuses a name that occurs twice: keep the last. */}}
{{- $seen := dict }}
{{- $env := list }}
{{- range concat $all ($settings.env | default list) | reverse }}
{{- if not (hasKey $seen .name) }}
{{- $_ := set $seen .name true }}
{{- $env = prepend $env . }}
{{- end }}
{{- end }}
{{- toYaml $env }}
{{- end }}

{{/* The labels and annotations of a pod, and its spec. */}}
{{- define "journal-bridge.pod" -}}
{{- $root := .root }}
{{- $settings := include "journal-bridge.podSettings" . | fromJson }}
{{- $selector := include "journal-bridge.selector" . | fromYaml }}
{{- $serves := has .component (list "relay" "projection") }}
{{- $isInit := eq .component "init" }}
{{- $initName := include "journal-bridge.objectName" (list $root "init") }}
{{- $secrets := $settings.secretMounts | default list | uniq }}
{{- $mountsKafkaUser := and $root.Values.kafkaUser.enabled (not $isInit) }}
{{- $mountsSchemas := and $root.Values.schemas (has .component (list "relay" "test")) }}
{{- $checksum := dict "checksum/config" (toYaml $root.Values.config | sha256sum) }}
{{- if $mountsSchemas }}
{{- $_ := set $checksum "checksum/schemas" (toYaml $root.Values.schemas | sha256sum) }}
{{- end -}}
metadata:
  labels:
    {{- include "journal-bridge.labels" (list $root $selector $settings.podLabels) | nindent 4 }}
  annotations:
    {{- toYaml (merge $checksum ($settings.podAnnotations | default dict)) | nindent 4 }}
spec:
  {{- if and $isInit $root.Values.serviceAccount.create }}
  serviceAccountName: {{ $initName | quote }}
  {{- else }}
  serviceAccountName: {{ include "journal-bridge.serviceAccountName" $root | quote }}
  {{- end }}
  automountServiceAccountToken: false
  enableServiceLinks: false
  {{- if not $serves }}
  restartPolicy: Never
  {{- end }}
  {{- if hasKey $settings "terminationGracePeriodSeconds" }}
  terminationGracePeriodSeconds: {{ int $settings.terminationGracePeriodSeconds }}
  {{- end }}
  {{- with $settings.podSecurityContext }}
  securityContext:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" "affinity" "priorityClassName" "topologySpreadConstraints" }}
  {{- with get $settings $key }}
  {{- toYaml (dict $key .) | nindent 2 }}
  {{- end }}
  {{- end }}
  {{- if and $serves (not $settings.topologySpreadConstraints) }}
  topologySpreadConstraints:
    {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
    - topologyKey: {{ . }}
      maxSkew: 1
      whenUnsatisfiable: ScheduleAnyway
      labelSelector:
        matchLabels:
          {{- toYaml $selector | nindent 10 }}
    {{- end }}
  {{- end }}
  containers:
    - name: {{ .component }}
      {{- with $settings.image }}
      {{- if .digest }}
      image: {{ printf "%s@%s" .repository .digest | quote }}
      {{- else }}
      image: {{ printf "%s:%s" .repository (.tag | default $root.Chart.AppVersion) | quote }}
      {{- end }}
      imagePullPolicy: {{ .pullPolicy }}
      {{- end }}
      command: [journal-bridge]
      args: {{ toJson .args }}
      env:
        {{- include "journal-bridge.env" (list $root $settings) | nindent 8 }}
      {{- range $key := list "envFrom" "resources" "securityContext" }}
      {{- with get $settings $key }}
      {{- toYaml (dict $key .) | nindent 6 }}
      {{- end }}
      {{- end }}
      # `kubectl describe pod` then shows why the container exited.
      terminationMessagePolicy: FallbackToLogsOnError
      {{- if $serves }}
      ports:
        - name: http
          containerPort: {{ include "journal-bridge.port" $root }}
      {{- range $probe, $path := dict "startupProbe" "/livez" "livenessProbe" "/livez" "readinessProbe" "/readyz" }}
      {{ $probe }}:
        {{- toYaml (merge (dict "httpGet" (dict "path" $path "port" "http")) (get $settings $probe | default dict)) | nindent 8 }}
      {{- end }}
      {{- end }}
      volumeMounts:
        - {name: config, mountPath: /etc/bridge/config, readOnly: true}
        - {name: tmp, mountPath: /tmp}
        {{- if $mountsSchemas }}
        - {name: schemas, mountPath: /etc/bridge/schemas, readOnly: true}
        {{- end }}
        {{- range $index, $name := $secrets }}
        - {name: secret-{{ $index }}, mountPath: "/etc/bridge/secrets/{{ $name }}", readOnly: true}
        {{- end }}
        {{- if $mountsKafkaUser }}
        - {name: kafka-user, mountPath: /etc/bridge/kafka-user, readOnly: true}
        {{- end }}
        {{- with $settings.extraVolumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumes:
    - name: config
      configMap:
        name: {{ ternary $initName (include "journal-bridge.fullname" $root) $isInit | quote }}
    - name: tmp
      emptyDir: {}
    {{- if $mountsSchemas }}
    - name: schemas
      configMap:
        name: {{ include "journal-bridge.objectName" (list $root "schemas") | quote }}
    {{- end }}
    {{- /* 288 is 0440: libpq refuses a client key that everybody can read. */}}
    {{- range $index, $name := $secrets }}
    - name: secret-{{ $index }}
      secret: {secretName: {{ quote $name }}, defaultMode: 288}
    {{- end }}
    {{- if $mountsKafkaUser }}
    - name: kafka-user
      secret:
        secretName: {{ $root.Values.kafkaUser.secretName | default (include "journal-bridge.kafkaUserName" $root) | quote }}
        defaultMode: 288
    {{- end }}
    {{- with $settings.extraVolumes }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}

{{/* A Deployment and its PodDisruptionBudget. The workload also has `name` and default `replicas`. */}}
{{- define "journal-bridge.deployment" -}}
{{- $name := include "journal-bridge.objectName" (list .root (printf "%s-%s" .component .name)) }}
{{- $selector := include "journal-bridge.selector" . }}
{{- $metadata := include "journal-bridge.metadata" (list .root $name (fromYaml $selector)) }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- $metadata | nindent 2 }}
spec:
  replicas: {{ dig "replicas" .replicas (.values | default dict) | int }}
  # An old pod stops only after its replacement has stayed ready.
  minReadySeconds: 5
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  selector:
    matchLabels:
      {{- $selector | nindent 6 }}
  template:
    {{- include "journal-bridge.pod" . | nindent 4 }}
{{- if .root.Values.podDisruptionBudget.enabled }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- $metadata | nindent 2 }}
spec:
  maxUnavailable: {{ toJson .root.Values.podDisruptionBudget.maxUnavailable }}
  # In an outage all pods are unready, which must not block a node drain.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- $selector | nindent 6 }}
{{- end }}
{{- end }}
