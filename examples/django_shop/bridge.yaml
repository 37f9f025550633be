app: shop
kafka:
  bootstrap_servers: ${KAFKA_BROKERS}
journals:
  orders:
    layout: bridge  # in Django's database
