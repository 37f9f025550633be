# Two journals, shards, a projection, monitoring, and most pod settings.
config:
  app: shop
  kafka:
    bootstrap_servers: [kafka-0:9092, kafka-1:9092]
    properties:
      queue.buffering.max.kbytes: 2097151
  journals:
    orders:
      url: postgres://relay:${DB_PASSWORD}@postgres/shop
      layout: bridge
      ordering: wal
      kept_log_max_bytes: 107374182400
    billing-eu:
      url_file: /etc/bridge/secrets/billing.db/url
      layout: actor-ts
  topics:
    name: "{app}.{journal}.{tag}"
  relay:
    shards: 2
    on_fatal: exit
  service:
    port: 9100
    host: "::"

commonLabels: {team: shop}
image:
  repository: registry.example.com/journal-bridge
  digest: sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
imagePullSecrets: [{name: registry}]
secretMounts: [billing.db]
env:
  - name: DB_PASSWORD
    valueFrom:
      secretKeyRef: {name: orders-db, key: password}
envFrom:
  - configMapRef: {name: proxy}
podAnnotations: {example.com/owner: shop}
podLabels: {tier: data}
nodeSelector: {kubernetes.io/os: linux}
tolerations: [{key: dedicated, operator: Exists}]
priorityClassName: high
serviceAccount:
  annotations: {example.com/identity: relay}

relay:
  resources:
    requests: {cpu: 1}
  extraVolumes: [{name: cache, emptyDir: {}}]
  extraVolumeMounts: [{name: cache, mountPath: /var/cache/bridge}]
projections:
  order-totals:
    target: totals:order_totals
    image: {repository: registry.example.com/shop-projections, tag: "1.10"}
    replicas: 3
    logLevel: debug
    secretMounts: [read-model]
init:
  enabled: true
  journals:
    orders: {urlFile: /etc/bridge/secrets/orders-owner/url}
    billing-eu: {enabled: false}
  secretMounts: [orders-owner]

networkPolicy:
  enabled: true
  ingressFrom:
    - namespaceSelector:
        matchLabels: {kubernetes.io/metadata.name: monitoring}
  egress:
    - ports: [{port: 5432}, {port: 9092}]
podMonitor:
  enabled: true
  labels: {release: prometheus}
  relabelings:
    - {sourceLabels: [__meta_kubernetes_pod_node_name], targetLabel: node}
  metricRelabelings:
    - {sourceLabels: [__name__], regex: python_.*, action: drop}
prometheusRule:
  enabled: true
  labels: {release: prometheus}
  alertLabels: {team: shop}
  runbookBaseUrl: https://git.example.com/journal-bridge/blob/main/
dashboard:
  enabled: true
  annotations: {grafana_folder: Shop}
extraObjects:
  - apiVersion: v1
    kind: ConfigMap
    metadata: {name: proxy}
    data: {RELEASE: "{{ .Release.Name }}"}
