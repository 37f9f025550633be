app: shop
kafka:
  bootstrap_servers: ${KAFKA_BROKERS}
journals:
  orders:
    url: ${DATABASE_URL}
    layout: bridge
