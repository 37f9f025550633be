-- Flink SQL: each customer's total, from typed Avro records.
-- It needs flink-sql-connector-kafka and flink-sql-avro-confluent-registry in Flink's lib folder.

CREATE TABLE orders (
  customer STRING,
  amount DECIMAL(10, 2)
) WITH (
  'connector' = 'kafka',
  'topic' = 'shop.orders',
  'properties.bootstrap.servers' = 'localhost:9092',
  -- Flink reads aborted records by default.
  'properties.isolation.level' = 'read_committed',
  'scan.startup.mode' = 'earliest-offset',
  'format' = 'avro-confluent',
  'avro-confluent.url' = 'http://localhost:8081'
);

CREATE TABLE totals (customer STRING, total DECIMAL(38, 2)) WITH ('connector' = 'print');

INSERT INTO totals SELECT customer, SUM(amount) FROM orders GROUP BY customer;
