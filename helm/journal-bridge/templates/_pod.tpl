{{/*
The templates here take a workload, a dict of:
  root       the chart's context
  component  relay, projection, init, test or maintenance
  selector   labels that distinguish its pods from the others of that component
  journal    the journal to whose database it connects (optional)
  values     sections of the values that override the shared pod settings; later ones win
  args       arguments of journal-bridge
  configName its own ConfigMap, if that is not named after the component (optional)
*/}}

{{- define "journal-bridge.selector" -}}
{{- $labels := include "journal-bridge.releaseLabels" .root | fromYaml }}
{{- toYaml (merge $labels (dict "app.kubernetes.io/component" .component) .selector) }}
{{- end }}

{{/* Merge the second mapping into the first, at each depth; null removes a key. Takes (list BASE OWN). */}}
{{- define "journal-bridge.override" -}}
{{- $base := first . }}
{{- range $key, $value := last . }}
{{- if kindIs "invalid" $value }}
{{- $_ := unset $base $key }}
{{- else if kindIs "map" $value }}
{{- if not (kindIs "map" (get $base $key)) }}{{ $_ := set $base $key dict }}{{ end }}
{{- include "journal-bridge.override" (list (get $base $key) $value) }}
{{- else }}
{{- $_ := set $base $key $value }}
{{- end }}
{{- end }}
{{- end }}

{{/* The shared pod settings with those of the workload's journal and its own, as JSON. */}}
{{- define "journal-bridge.podSettings" -}}
{{- $settings := dict }}
{{- include "journal-bridge.override" (list $settings (omit .root.Values "config" "schemas" "extraObjects" | deepCopy)) }}
{{- $appended := list "secretMounts" "env" "envFrom" "extraVolumes" "extraVolumeMounts" "sidecars" "initContainers" }}
{{- range $own := prepend .values (get (.root.Values.journals | default dict) (.journal | default "")) | compact | deepCopy }}
{{- /* The shared tag and digest belong to the shared repository, the digest to the shared tag. */}}
{{- with $own.image }}
{{- if .repository }}{{ $_ := unset $settings.image "tag" }}{{ end }}
{{- if or .repository .tag }}{{ $_ := unset $settings.image "digest" }}{{ end }}
{{- end }}
{{- range $key := $appended }}
{{- if kindIs "slice" (get $own $key) }}
{{- $_ := set $own $key (concat (get $settings $key | default list) (get $own $key)) }}
{{- end }}
{{- end }}
{{- include "journal-bridge.override" (list $settings $own) }}
{{- end }}
{{- toJson $settings }}
{{- end }}

{{/* A list without the entries whose name occurs again later, as JSON: Kubernetes refuses those. */}}
{{- define "journal-bridge.lastByName" -}}
{{- $seen := dict }}
{{- $kept := list }}
{{- range reverse (. | default list) }}
{{- if not (hasKey $seen .name) }}
{{- $_ := set $seen .name true }}
{{- $kept = prepend $kept . }}
{{- end }}
{{- end }}
{{- toJson $kept }}
{{- end }}

{{/* A security context without null values, and on OpenShift without ids. Takes (list $ CONTEXT). */}}
{{- define "journal-bridge.securityContext" -}}
{{- $assigned := ternary (list "runAsUser" "runAsGroup" "fsGroup") list (not (empty (first .).Values.openshift)) }}
{{- $context := dict }}
{{- range $key, $value := last . }}
{{- if not (or (kindIs "invalid" $value) (has $key $assigned)) }}
{{- $_ := set $context $key $value }}
{{- end }}
{{- end }}
{{- toYaml $context }}
{{- end }}

{{/* An image's reference. Takes (list $ IMAGE). */}}
{{- define "journal-bridge.image" -}}
{{- $root := first . }}
{{- $image := last . }}
{{- $repository := $image.repository }}
{{- with ($root.Values.global | default dict).imageRegistry }}
{{- $registry := printf "%s/" (trimSuffix "/" .) }}
{{- if not (hasPrefix $registry $repository) }}
{{- /* The first part of a name is a registry if it has a dot or a port, or is localhost. */}}
{{- $repository = print $registry (regexReplaceAll `^([^/]*[.:][^/]*|localhost)/` $repository "") }}
{{- end }}
{{- end }}
{{- if $image.digest }}
{{- printf "%s@%s" $repository $image.digest }}
{{- else }}
{{- printf "%s:%s" $repository ($image.tag | default $root.Chart.AppVersion) }}
{{- end }}
{{- end }}

{{/* Sidecars, then init containers, as JSON. Takes (list $ SETTINGS). */}}
{{- define "journal-bridge.initContainers" -}}
{{- $root := first . }}
{{- $settings := last . }}
{{- $containers := list }}
{{- range $settings.sidecars }}
{{- if semverCompare "<1.29.0-0" $root.Capabilities.KubeVersion.Version }}
{{- fail (printf "sidecars need Kubernetes 1.29 or newer, not %s" $root.Capabilities.KubeVersion.Version) }}
{{- end }}
{{- /* A native sidecar starts before bridge, stops after it, and lets a Job end. */}}
{{- $containers = append $containers (set . "restartPolicy" "Always") }}
{{- end }}
{{- $containers = concat $containers ($settings.initContainers | default list) }}
{{- range $containers }}
{{- $context := .securityContext | default $settings.securityContext }}
{{- $_ := set . "securityContext" (include "journal-bridge.securityContext" (list $root $context) | fromYaml) }}
{{- end }}
{{- include "journal-bridge.lastByName" $containers }}
{{- end }}

{{/* The container's variables. Takes (list $ SETTINGS JOURNAL). Defaults go here so that `config` stays verbatim. */}}
{{- define "journal-bridge.env" -}}
{{- $root := first . }}
{{- $settings := index . 1 }}
{{- $journal := last . }}
{{- $service := $root.Values.config.service | default dict }}
{{- $all := list
  (dict "name" "BRIDGE_CONFIG" "value" "/etc/bridge/config/bridge.yaml")
  (dict "name" "BRIDGE_LOG_LEVEL" "value" ($settings.logLevel | default "info")) }}
{{- if not $service.port }}
{{- $all = append $all (dict "name" "BRIDGE_SERVICE__PORT" "value" (include "journal-bridge.port" $root)) }}
{{- end }}
{{- if not $service.host }}
{{- $all = append $all (dict "name" "BRIDGE_SERVICE__HOST" "value" "0.0.0.0") }}
{{- end }}
{{- if not ($root.Values.config.relay | default dict).on_fatal }}
{{- $all = append $all (dict "name" "BRIDGE_RELAY__ON_FATAL" "value" "hold") }}
{{- end }}
{{- if and $journal (gt (len $root.Values.config.journals) 1) }}
{{- $all = append $all (dict "name" "BRIDGE_JOURNAL" "value" $journal) }}
{{- end }}
{{- with without (keys ($root.Values.journals | default dict)) $journal }}
{{- $all = append $all (dict "name" "BRIDGE_JOURNALS_WITHOUT_URL" "value" (sortAlpha . | join ",")) }}
{{- end }}
{{- include "journal-bridge.lastByName" (concat $all ($settings.env | default list)) | fromJsonArray | toYaml }}
{{- end }}

{{/* The labels and annotations of a pod, and its spec. */}}
{{- define "journal-bridge.pod" -}}
{{- $root := .root }}
{{- $settings := include "journal-bridge.podSettings" . | fromJson }}
{{- $selector := include "journal-bridge.selector" . | fromYaml }}
{{- $serves := has .component (list "relay" "projection") }}
{{- $isInit := eq .component "init" }}
{{- $hasOwnConfig := has .component (list "init" "maintenance") }}
{{- $configName := ternary (.configName | default (include "journal-bridge.objectName" (list $root .component))) (include "journal-bridge.fullname" $root) $hasOwnConfig }}
{{- $secrets := $settings.secretMounts | default list | uniq }}
{{- $mountsKafkaUser := and $root.Values.kafkaUser.enabled (not $isInit) }}
{{- $mountsSchemas := and $root.Values.schemas (has .component (list "relay" "test" "maintenance")) }}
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
  serviceAccountName: {{ include "journal-bridge.objectName" (list $root "init") | quote }}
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
  {{- with include "journal-bridge.securityContext" (list $root $settings.podSecurityContext) | fromYaml }}
  securityContext:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- $pullSecrets := $settings.imagePullSecrets | default list }}
  {{- range ($root.Values.global | default dict).imagePullSecrets }}
  {{- $pullSecrets = append $pullSecrets (ternary (dict "name" .) . (kindIs "string" .)) }}
  {{- end }}
  {{- $_ := set $settings "imagePullSecrets" (uniq $pullSecrets) }}
  {{- $_ := set $settings "initContainers" (include "journal-bridge.initContainers" (list $root $settings) | fromJsonArray) }}
  {{- $_ := set $settings "securityContext" (include "journal-bridge.securityContext" (list $root $settings.securityContext) | fromYaml) }}
  {{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" "affinity" "priorityClassName" "topologySpreadConstraints" "initContainers" }}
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
      image: {{ include "journal-bridge.image" (list $root $settings.image) | quote }}
      imagePullPolicy: {{ $settings.image.pullPolicy }}
      command: [journal-bridge]
      args: {{ toJson .args }}
      env:
        {{- include "journal-bridge.env" (list $root $settings (.journal | default "")) | nindent 8 }}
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
        {{- /* A subPath gets no updates, so a refused upgrade does not reach the running pods. */}}
        - {name: config, mountPath: /etc/bridge/config/bridge.yaml, subPath: bridge.yaml, readOnly: true}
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
        {{- toYaml (uniq .) | nindent 8 }}
        {{- end }}
  volumes:
    - name: config
      configMap:
        name: {{ quote $configName }}
    - name: tmp
      emptyDir: {{ ternary dict (dict "sizeLimit" $settings.tmpSizeLimit) (empty $settings.tmpSizeLimit) | toJson }}
    {{- if $mountsSchemas }}
    - name: schemas
      configMap:
        {{- if $hasOwnConfig }}
        name: {{ quote $configName }}
        items:
          {{- range $file, $_ := include "journal-bridge.schemaFiles" $root | fromYaml }}
          - {key: {{ quote $file }}, path: {{ quote $file }}}
          {{- end }}
        {{- else }}
        name: {{ include "journal-bridge.objectName" (list $root "schemas") | quote }}
        {{- end }}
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
    {{- toYaml (uniq .) | nindent 4 }}
    {{- end }}
{{- end }}

{{/* A Deployment and its PodDisruptionBudget. The workload also has `name` and default `replicas`. */}}
{{- define "journal-bridge.deployment" -}}
{{- $name := include "journal-bridge.objectName" (list .root (printf "%s-%s" .component .name)) }}
{{- $selector := include "journal-bridge.selector" . }}
{{- $metadata := include "journal-bridge.metadata" (list .root $name (fromYaml $selector)) }}
{{- $settings := include "journal-bridge.podSettings" . | fromJson }}
{{- /* `helm upgrade --reuse-values` from an older chart has no default for it. */}}
{{- $strategy := mergeOverwrite (dict "rollingUpdate" (dict "maxSurge" 1 "maxUnavailable" 0)) ($settings.strategy | default dict) }}
{{- $rolling := $strategy.rollingUpdate }}
{{- if eq ($strategy.type | default "") "Recreate" }}
{{- $strategy = omit $strategy "rollingUpdate" }}
{{- else if regexMatch "^0%? 0%?$" (printf "%v %v" $rolling.maxSurge $rolling.maxUnavailable) }}
{{- fail "strategy.rollingUpdate: with maxSurge 0, set maxUnavailable to 1" }}
{{- end }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- $metadata | nindent 2 }}
  {{- with $settings.deploymentAnnotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- /* With null an autoscaler owns the number, and an upgrade must not reset it. */}}
  {{- $replicas := dig "replicas" .replicas (last .values | default dict) }}
  {{- if not (kindIs "invalid" $replicas) }}
  replicas: {{ int $replicas }}
  {{- end }}
  # An old pod stops only after its replacement has stayed ready.
  minReadySeconds: 5
  strategy:
    {{- toYaml $strategy | nindent 4 }}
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
  maxUnavailable: {{ dig "maxUnavailable" 1 .root.Values.podDisruptionBudget | toJson }}
  # In an outage all pods are unready, which must not block a node drain.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- $selector | nindent 6 }}
{{- end }}
{{- end }}
