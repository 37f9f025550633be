# A trial: PostgreSQL with an outbox table, Kafka, and a relay. See examples/compose/README.md.
name: bridge-trial

x-bridge: &bridge
  build: .
  environment:
    BRIDGE_CONFIG: /etc/bridge/bridge.yaml
    DATABASE_URL: postgresql://shop:trial@postgres/shop
    KAFKA_BROKERS: kafka:19092
  volumes:
    - ./examples/compose/bridge.yaml:/etc/bridge/bridge.yaml:ro

services:
  postgres:
    image: postgres:17
    command: [postgres, -c, wal_level=logical, -c, max_slot_wal_keep_size=2GB]
    environment:
      POSTGRES_USER: shop
      POSTGRES_PASSWORD: trial
    volumes:
      - ./examples/compose/outbox.sql:/docker-entrypoint-initdb.d/outbox.sql:ro
    ports: ["127.0.0.1:5432:5432"]
    healthcheck:
      # Over TCP: while the table is created, a temporary server answers on the socket.
      test: [CMD, pg_isready, --host, 127.0.0.1, --username, shop]
      interval: 2s
      retries: 30

  kafka:
    image: apache/kafka:4.4.0
    environment:
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_LISTENERS: HOST://:9092,INSIDE://:19092,CONTROLLER://:9093
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:9092,INSIDE://kafka:19092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: HOST:PLAINTEXT,INSIDE:PLAINTEXT,CONTROLLER:PLAINTEXT
      KAFKA_INTER_BROKER_LISTENER_NAME: INSIDE
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@localhost:9093
      # The defaults need three brokers.
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: 1
      KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: 1
    ports: ["127.0.0.1:9092:9092"]
    healthcheck:
      test: [CMD, /opt/kafka/bin/kafka-broker-api-versions.sh, --bootstrap-server, "localhost:19092"]
      interval: 5s
      retries: 30

  init:
    <<: *bridge
    command: [init]
    depends_on:
      postgres: {condition: service_healthy}

  relay:
    <<: *bridge
    command: [relay]
    depends_on:
      init: {condition: service_completed_successfully}
      kafka: {condition: service_healthy}
