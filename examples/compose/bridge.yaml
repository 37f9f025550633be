app: shop
kafka:
  bootstrap_servers: ${KAFKA_BROKERS}
journals:
  orders:
    url: ${DATABASE_URL}
    layout: debezium-outbox
    table: outbox
    ordering: wal
