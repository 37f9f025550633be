# `config` alone is enough.
config:
  app: shop
  kafka:
    bootstrap_servers: kafka:9092
  journals:
    orders:
      url: postgresql://relay@postgres/shop
      layout: bridge
