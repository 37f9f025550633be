# A Strimzi cluster called "events" with TLS and SCRAM, and the init hook as the table's owner.
config:
  app: shop
  kafka:
    bootstrap_servers: events-kafka-bootstrap:9093
    properties:
      security.protocol: SASL_SSL
      sasl.mechanism: SCRAM-SHA-512
      sasl.username: shop-relay
    property_files:
      sasl.password: /etc/bridge/kafka-user/password
      ssl.ca.pem: /etc/bridge/secrets/events-cluster-ca-cert/ca.crt
  journals:
    orders:
      url_file: /etc/bridge/secrets/orders-db/url
      layout: bridge
secretMounts: [orders-db, events-cluster-ca-cert]
init:
  enabled: true
  secretMounts: [orders-owner]
  journals:
    orders:
      urlFile: /etc/bridge/secrets/orders-owner/url
      relayRole: relay
kafkaUser:
  enabled: true
  cluster: events
  name: shop-relay
  # An excerpt: `bridge acls --format strimzi` prints the whole list.
  acls:
    - resource: {type: topic, name: shop., patternType: prefix}
      operations: [Create, Describe, DescribeConfigs, Read, Write]
    - resource: {type: transactionalId, name: shop--, patternType: prefix}
      operations: [Describe, Write]
